package testcluster_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// lateSteps uses the contexts of two ended holds, and that of the process, while it holds another lock.
func lateSteps(_ *testing.T, s *testcluster.Scenario) {
	var done atomic.Bool
	begun := time.Now()
	s.Invariant(func() error {
		if done.Load() {
			return errors.New("done")
		}
		return nil
	})
	s.Run(1, func(ctx context.Context, p *testcluster.Process) error {
		var expired, released context.Context
		_ = client.Do(ctx, p.Client(), "expired", func(ctx context.Context, _ int64) error {
			expired = ctx
			<-ctx.Done() // until a network cut
			return nil
		}, client.WithTTL(time.Second))
		time.Sleep(time.Until(begun.Add(65 * time.Second))) // until the faults are over
		_ = client.Do(ctx, p.Client(), "released", func(ctx context.Context, _ int64) error {
			released = ctx
			return nil
		})
		return client.Do(ctx, p.Client(), "expired", func(context.Context, int64) error {
			err := errors.Join(testcluster.Step(expired), testcluster.Step(released), testcluster.Step(ctx))
			done.Store(true)
			time.Sleep(time.Second)
			return err
		})
	})
}

func TestStepShowsTheLockOfItsContext(t *testing.T) {
	out, _ := exploreInChild(t, "late_steps", "default")
	wantOutput(t, out,
		`p1  STALE step .*\), under "expired" with token \d+ \(EXPIRED\)\n`,
		`p1  step .*\), under "released" with token \d+ \(RELEASED\)\n`,
		`p1  step .*\), without a lock in its context \(its process held "expired" with token \d+\)\n`)
}
