package blackbox_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/testcluster"
)

func TestBind(t *testing.T) {
	type key struct{}
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		held := must[*client.Held](t)(client.Hold(t.Context(), c.Client(), "a"))
		request, hangUp := context.WithCancel(context.WithValue(t.Context(), key{}, "value"))
		first, endFirst := held.Bind(request)
		second, endSecond := held.Bind(t.Context())
		third, endThird := held.Bind(t.Context())
		defer endFirst(nil)
		defer endThird(nil)
		equal(t, "the value", first.Value(key{}), "value")
		equal(t, "the channel of Wanted", client.Wanted(first), held.Wanted())
		hangUp()
		endSecond(context.DeadlineExceeded)
		is(t, "after the end of its parent", context.Cause(first), context.Canceled)
		is(t, "after its cancel", context.Cause(second), context.DeadlineExceeded)
		equal(t, "the others", errors.Join(held.Err(), third.Err()), nil)
		done := third.Done()
		equal(t, "Release", held.Release(t.Context()), nil)
		<-done
		is(t, "after the end of the hold", context.Cause(third), client.ErrNotLockOwner)
		late, endLate := held.Bind(t.Context())
		defer endLate(nil)
		is(t, "a piece after that end", context.Cause(late), client.ErrNotLockOwner)
	})
}

// Package context calls a parent's Done when it cancels a child, and that of a hold looks at the lease.
func TestNestedBindsEndWithTheHold(t *testing.T) {
	for seed := range uint64(20) {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			random, locks := rand.New(rand.NewPCG(seed, 0)), c.Client()
			holds := []*client.Held{
				must[*client.Held](t)(client.Hold(t.Context(), locks, "a", client.WithTTL(time.Second))),
				must[*client.Held](t)(client.Hold(t.Context(), locks, "b", client.WithTTL(time.Second), client.And("c"))),
			}
			parents := []context.Context{t.Context(), t.Context(), holds[0].Context(), holds[1].Context()}
			var ends []context.CancelCauseFunc
			var dones []<-chan struct{}
			for range 20 {
				work, end := holds[random.IntN(2)].Bind(parents[random.IntN(len(parents))])
				parents, ends, dones = append(parents, work), append(ends, end), append(dones, work.Done())
			}
			ends[random.IntN(len(ends))](nil)
			locks.Cut()
			equal(t, "the next holder", client.Do(t.Context(), c.Client(), "a", func(context.Context, int64) error {
				for i, done := range dones {
					if !chans.IsClosed(done) {
						t.Errorf("seed %d: work %d goes on beside the next holder", seed, i)
					}
				}
				return nil
			}), nil)
			is(t, "the hold", holds[0].Err(), client.ErrLockLost)
		})
	}
}

// hookedContext is a user's context type that does something in Done.
type hookedContext struct {
	context.Context
	onDone func()
}

func (c *hookedContext) Done() <-chan struct{} {
	c.onDone()
	return c.Context.Done()
}

func TestWhoeverSeesTheEndOfAHoldFindsItsWorkCancelled(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		held := must[*client.Held](t)(client.Hold(t.Context(), c.Client(), "a"))
		parent := &hookedContext{t.Context(), func() {}}
		held.Bind(parent)
		bystander, _ := held.Bind(t.Context())
		done, asked := bystander.Done(), false
		parent.onDone = func() {
			asked = true
			is(t, "the hold", held.Err(), client.ErrNotLockOwner)
			equal(t, "other work is cancelled", chans.IsClosed(done), true)
		}
		equal(t, "Release", held.Release(t.Context()), nil)
		equal(t, "the parent was asked", asked, true)
	})
}

type hookedCounter struct {
	*testcluster.Client
	onLoss func()
}

func (c *hookedCounter) CountLostLock() { c.onLoss() }

func TestLossCounterMayAskTheHold(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		holds, seen := make(chan *client.Held, 1), make(chan error)
		locks := &hookedCounter{c.Client(), func() { seen <- (<-holds).Err() }}
		holds <- must[*client.Held](t)(client.Hold(t.Context(), locks, "a", client.WithTTL(time.Second)))
		locks.Cut()
		is(t, "the hold", <-seen, client.ErrLockLost)
	})
}
