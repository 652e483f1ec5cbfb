package blackbox_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type work = func(context.Context, int64) error

// scene runs goroutines until its test ends.
type scene struct {
	*testing.T
	ctx     context.Context
	running *sync.WaitGroup
}

func inScene(t *testing.T, play func(s scene)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s := scene{t, ctx, new(sync.WaitGroup)}
		defer s.running.Wait()
		defer cancel()
		play(s)
	})
}

func (s scene) start(run func() error) { s.running.Go(func() { _ = run() }) }

func (s scene) do(c client.RaftLockClient, lock string, fn work, opts ...client.HoldOption) {
	s.start(func() error { return client.Do(s.ctx, c, lock, fn, opts...) })
}

func (s scene) history(at *raftlock.Node) *pb.History {
	s.Helper()
	h, err := diagnostics.Of(at.Client()).GetHistory(s.ctx)
	if err != nil {
		s.Fatal(err)
	}
	return h
}

func (s scene) events(at *raftlock.Node, kind pb.Event_Kind) []*pb.Event {
	return slices.DeleteFunc(s.history(at).Events, func(e *pb.Event) bool { return e.Kind != kind })
}

func follower(c *testcluster.Cluster, n int) *raftlock.Node { return c.Node((c.Leader() + n) % 3) }

func lasts(d time.Duration) work {
	return func(ctx context.Context, _ int64) error {
		clock.Clock{}.Sleep(ctx, d)
		return nil
	}
}

// thenTakes is work that asks for another lock after a second.
func thenTakes(c client.RaftLockClient, lock string, opts ...client.HoldOption) work {
	return func(ctx context.Context, _ int64) error {
		time.Sleep(time.Second)
		return client.Do(ctx, c, lock, lasts(0), opts...)
	}
}
