package peers_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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

// Two of three members have lost their disks. The one that hears of it last must not
// wait for the other, who has ended and could not know better.
func TestEmptiedMemberDoesNotWaitForAnother(t *testing.T) {
	for name, blocked := range map[string][]string{"it has asked the other": {"n3"}, "the other has asked it": {"n2", "n3"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTrio(t)
				_, _ = c.nodes["n1"].Close(), c.nodes["n2"].Close()
				last, first := c.open("n1", raftlock.NewMemoryStorage(), blocked...), c.open("n2", raftlock.NewMemoryStorage())
				time.Sleep(5 * time.Second)
				if !errors.Is(first.Err(), raftlock.ErrDiskLost) || last.Err() != nil {
					t.Fatalf("before n1 reaches n3: n2 says %v, n1 says %v", first.Err(), last.Err())
				}
				c.wires["n1"].blocked.Clear()
				time.Sleep(5 * time.Second)
				if !errors.Is(last.Err(), raftlock.ErrDiskLost) {
					t.Errorf("n1 says %v, want ErrDiskLost", last.Err())
				}
			})
		})
	}
}
