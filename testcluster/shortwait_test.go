package testcluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/history"
	"github.com/raftlock/raftlock/testcluster"
)

// Hold lets its wait end shortly before the deadline of its context. If the answer is lost,
// its retry may find the lock free. Whoever was served in between has not overtaken it.
func TestWaitThatADeadlineShortensIsNotOvertaken(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		record, machine := history.New(), c.Dial(c.ClientConfig())
		others := record.Client(c.Client(), "others")
		first := hold(t, others, "a", "first")
		ctx, cancel := context.WithTimeout(t.Context(), 1200*time.Millisecond) // the wait ends after 950 ms
		defer cancel()
		done := make(chan error, 1)
		go func() {
			held, err := client.Hold(ctx, record.Client(machine, "slow"), "a", client.WithWait(2*time.Second))
			if err == nil {
				err = held.Release(t.Context())
			}
			done <- err
		}()
		time.Sleep(900 * time.Millisecond)
		look(t, others, "a")
		machine.Cut()
		time.Sleep(80 * time.Millisecond)
		release := func(lock *client.Lock) {
			if _, err := others.Release(t.Context(), releaseOf(lock)); err != nil {
				t.Fatal(err)
			}
		}
		release(first)
		release(hold(t, others, "a", "second"))
		machine.Mend()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		for _, v := range record.History().Check(history.Bounds{}).Violations {
			t.Errorf("%v: %s", v.Rule, v.Text)
		}
	}, testcluster.WithGRPC())
}
