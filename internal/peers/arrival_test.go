package peers_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock"
)

// Every hello names all members. The cluster takes no more than fit into one.
func TestMembersThatNeverCome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t)
		leader, follower := c.roles()
		var err error
		for i := 0; i < 300 && err == nil; i++ { // "<" takes six bytes in JSON
			err = c.nodes[leader].AddMember(t.Context(), fmt.Sprint(strings.Repeat("<", 61), i), strings.Repeat("<", 512))
		}
		if !errors.Is(err, raftlock.ErrChangeRefused) || !strings.Contains(err.Error(), "remove") {
			t.Errorf("the last AddMember: %v", err)
		}
		_ = c.nodes[follower].Close()
		c.open(follower, c.wires[follower].disk.(*raftlock.MemoryStorage).Reopen())
		c.requireService(follower)
	})
}
