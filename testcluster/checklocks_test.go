package testcluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// The tests of CheckLocks that need a database are in tests/stores.

type nestFunc func(ctx context.Context, locks client.Client, outer, inner string) error

// inBothOrders has one worker, so it never deadlocks.
func inBothOrders(nest nestFunc) func(*testing.T) {
	return exploring(func(_ *testing.T, s *testcluster.Scenario) {
		s.Run(1, func(ctx context.Context, p *testcluster.Process) error {
			return repeat(ctx, func() {
				_ = nest(ctx, p.Client(), "a", "b")
				_ = nest(ctx, p.Client(), "b", "a")
			})
		})
	}, brief(testcluster.CheckLocks(), testcluster.WithoutReruns(), testcluster.WithDuration(10*time.Second))...)
}

func nestedDo(opts ...client.HoldOption) nestFunc {
	return func(ctx context.Context, locks client.Client, outer, inner string) error {
		return client.Do(ctx, locks, outer, func(ctx context.Context, _ int64) error { return client.Do(ctx, locks, inner, oneStep, opts...) })
	}
}

func nestedMutex(opts ...mutex.Option) nestFunc {
	return func(ctx context.Context, locks client.Client, outer, inner string) error {
		set := mutex.New(locks, opts...)
		defer set.Close(context.WithoutCancel(ctx))
		return set.Do(ctx, outer, func(ctx context.Context, _ int64) error { return set.Do(ctx, inner, oneStep) })
	}
}

var wrongOrders = map[string]nestFunc{
	"nested_Do":    nestedDo(),
	"nested_mutex": nestedMutex(),
	"nested_Hold": func(ctx context.Context, locks client.Client, outer, inner string) error {
		held, err := client.Hold(ctx, locks, outer)
		if err != nil {
			return err
		}
		defer held.Release(ctx)
		return client.Do(ctx, locks, inner, oneStep)
	},
}

func TestCheckLocksFindsOppositeOrders(t *testing.T) {
	testsize.FullOnly(t)
	for name := range wrongOrders {
		out, _ := exploreInChild(t, name, "default")
		taken := ` \(taken at checklocks_test.go:\d+\)`
		if name == "nested_mutex" {
			taken = ` \(taken in the background\)`
		}
		wantOutput(t, out, `nested in both orders.*\n\s*"b"`+taken+` inside "a"`+taken+`\n\s*"a"`+taken+` inside "b"`+taken, "FAILS CheckLocks")
	}
}

func TestCheckLocksPassesSafeOrders(t *testing.T) {
	testsize.FullOnly(t)
	for name, nest := range map[string]nestFunc{
		"WithWait": nestedDo(client.WithWait(time.Minute)),
		"NoWait":   nestedDo(client.NoWait()),
		"mutex":    nestedMutex(mutex.WithWait(time.Minute)),
		"deadline": func(ctx context.Context, locks client.Client, outer, inner string) error {
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			return nestedDo()(ctx, locks, outer, inner)
		},
		"And": func(ctx context.Context, locks client.Client, outer, inner string) error {
			return client.Do(ctx, locks, outer, oneStep, client.And(inner))
		},
		"outer_lock": func(ctx context.Context, locks client.Client, outer, inner string) error {
			return client.Do(ctx, locks, "gate", func(ctx context.Context, _ int64) error { return nestedDo()(ctx, locks, outer, inner) })
		},
		"passed_on": func(ctx context.Context, locks client.Client, outer, inner string) error {
			held, err := client.Hold(ctx, locks, outer)
			if err != nil {
				return err
			}
			time.AfterFunc(time.Second, func() { _ = held.Release(ctx) })
			defer time.Sleep(2 * time.Second)
			return client.Do(ctx, locks, inner, oneStep)
		},
	} {
		t.Run(name, inBothOrders(nest))
	}
}
