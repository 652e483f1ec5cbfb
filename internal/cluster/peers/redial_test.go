package peers_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

// Only the stream for calls is lost, and its dials fail for a while. A new stream of the leader
// shows that the way is open again.
func TestPeersStreamEndsThePauseOfTheStreamForCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t)
		leader, follower := c.roles()
		c.wires[follower].blocked.Store(leader, true)
		_ = c.repeatHello(follower, purpose{Target: leader, Calls: true}).Close() // it has replaced the real one
		time.Sleep(2500 * time.Millisecond)                                       // early in a pause of a second
		c.wires[follower].blocked.Clear()
		_ = c.repeatHello(leader, purpose{Target: follower, Calls: true}).Close()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := c.nodes[follower].Client().Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "me"}); err != nil {
			t.Error(err)
		}
	})
}
