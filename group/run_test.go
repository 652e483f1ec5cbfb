package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestEndOfWorkHasItsCauseAndReportsItsError(t *testing.T) {
	inCluster(t, func(f *fixture) {
		c, lists, causes := f.Client(), make(chan []string), make(chan error, 10)
		var reported atomic.Int32
		stop := f.spreadWork(c, "a", sixty[:3], func(ctx context.Context, _ string) error {
			<-ctx.Done()
			causes <- context.Cause(ctx)
			return errors.Join(ctx.Err(), errBroken)
		}, WithItems(lists), OnError(func(_ string, err error) {
			if errors.Is(err, errBroken) {
				reported.Add(1)
			}
		}))
		want := func(matches ...error) {
			f.Helper()
			cause := <-causes
			for _, kind := range []error{ErrMoved, ErrRemoved, client.ErrLockLost, context.Canceled} {
				if errors.Is(cause, kind) != slices.Contains(matches, kind) {
					f.Errorf("the cause is %v, want %v", cause, matches)
				}
			}
		}
		f.running(time.Second, 3, "a")
		lists <- sixty[:2]
		want(ErrRemoved, context.Canceled)
		f.spread(f.Client(), "b", sixty[:2])
		want(ErrMoved, context.Canceled)
		f.even(time.Second, 2, "a", "b")
		c.Cut()
		want(client.ErrLockLost)
		c.Mend()
		time.Sleep(2 * defaultTTL)
		stop()
		want(context.Canceled)
		if reported.Load() != 4 {
			f.Errorf("%d of 4 errors were reported", reported.Load())
		}
	})
}

func TestOnlyTheContextsOwnErrorIsDropped(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(ErrMoved)
	for err, want := range map[error]bool{
		ctx.Err(): true, ErrMoved: true, errors.Join(ctx.Err(), nil): true, errors.Join(ctx.Err(), ErrMoved): true,
		fmt.Errorf("last checkpoint: %w", ctx.Err()): false, fmt.Errorf("save: %w: %w", ctx.Err(), ErrMoved): false,
		errBroken: false, context.DeadlineExceeded: false, fmt.Errorf("save: %w", errors.Join(ErrMoved, errBroken)): false,
	} {
		if onlyEchoes(ctx, err) != want {
			t.Errorf("%q: want %v", err, want)
		}
	}
}

func TestStuckWorkIsReportedOnceAndMovesOnlyIfItsLockIsLost(t *testing.T) {
	eachPlacement(t, func(f *fixture, placement Option) {
		c, hangs := f.Client(), make(chan struct{})
		defer close(hangs)
		var reports atomic.Int32
		f.background(func(ctx context.Context) error {
			return Spread(ctx, c, "g", sixty[:2], func(context.Context, string, int64) error { <-hangs; return nil }, placement, OnError(func(_ string, err error) {
				if errors.Is(err, ErrStuck) {
					reports.Add(1)
				}
			}))
		})
		time.Sleep(5 * time.Second)
		f.spread(f.Client(), "b", sixty[:2], placement)
		if n := f.startsDuring(func() { time.Sleep(3 * stuckAfter) }); n != 0 || reports.Load() != 1 {
			f.Errorf("%d items have moved, with %d reports", n, reports.Load())
		}
		c.Cut()
		time.Sleep(defaultTTL)
		c.Mend()
		time.Sleep(stuckAfter + 5*time.Second)
		f.running(0, 2, "b")
	})
}
