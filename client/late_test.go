package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// A try waits at its member until there is a leader. The client counts the TTL from before
// that, so a new grant can seem to be over.
func TestTryThatWaitedForALeaderKeepsItsGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithGRPC())
		remote := c.Dial(c.ClientConfig())
		work := func(context.Context, int64) error {
			time.Sleep(time.Second)
			return nil
		}
		if err := client.Do(t.Context(), remote, "to connect", work); err != nil {
			t.Fatal(err)
		}
		c.Partition()
		time.AfterFunc(1500*time.Millisecond, c.Heal)
		if err := client.Do(t.Context(), remote, "a", work, client.NoWait(), client.WithTTL(time.Second)); err != nil {
			t.Error(err)
		}
	})
}
