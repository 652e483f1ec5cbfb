package testcluster_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// takeFunc takes a lock while another is held. Only held is a context of that hold.
type takeFunc func(ctx, held context.Context, locks client.Client, name string) error

func inOppositeOrder(take takeFunc) serveFunc {
	return func(ctx context.Context, p *testcluster.Process) error {
		names := []string{"a", "b"}
		return repeat(ctx, func() {
			_ = client.Do(ctx, p.Client(), names[p.Index()], func(held context.Context, _ int64) error {
				time.Sleep(time.Second)
				_ = testcluster.Step(held)
				return take(ctx, held, p.Client(), names[1-p.Index()])
			})
		})
	}
}

var deadlocks = map[string]serveFunc{
	"opposite_order": inOppositeOrder(func(_, held context.Context, locks client.Client, name string) error {
		return client.Do(held, locks, name, oneStep)
	}),
	"unrelated_context": inOppositeOrder(func(ctx, _ context.Context, locks client.Client, name string) error {
		return client.Do(ctx, locks, name, oneStep)
	}),
	"reentry": func(ctx context.Context, p *testcluster.Process) error {
		return locking(func(ctx context.Context, _ int64) error { return client.Do(ctx, p.Client(), "a", oneStep) })(ctx, p)
	},
}

func TestDeadlockFailsTheRun(t *testing.T) {
	skipUnderRace(t)
	for name := range deadlocks {
		t.Run(name, func(t *testing.T) {
			out, _ := exploreInChild(t, name, "default")
			wantOutput(t, out, `deadlock: p\d holds "a" and waits for "[ab]"`, "needs no fault", `p\d +waits for "a", which p\d holds`)
		})
	}
}

func TestCycleWithATimeoutIsNoDeadlock(t *testing.T) {
	testsize.FullOnly(t)
	const wait = 20 * time.Second
	for name, take := range map[string]takeFunc{
		"WithWait": func(_, held context.Context, locks client.Client, name string) error {
			return client.Do(held, locks, name, oneStep, client.WithWait(wait))
		},
		"mutex": func(ctx, held context.Context, locks client.Client, name string) error {
			set := mutex.New(locks, mutex.WithWait(wait))
			defer set.Close(context.WithoutCancel(ctx))
			return set.Do(held, name, oneStep)
		},
	} {
		var timedOut atomic.Bool
		t.Run(name, func(t *testing.T) {
			briefly(inOppositeOrder(func(ctx, held context.Context, locks client.Client, name string) error {
				begun := time.Now()
				defer func() { timedOut.CompareAndSwap(false, time.Since(begun) > wait-time.Second) }()
				return take(ctx, held, locks, name)
			}), testcluster.WithFaults(testcluster.FaultLeaderCrash))(t)
			if !timedOut.Load() {
				t.Error("no cycle has formed")
			}
		})
	}
}
