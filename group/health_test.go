package group

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

var errBroken = errors.New("no database")

func TestItemsLeaveABrokenInstanceUntilItWorks(t *testing.T) {
	eachPlacement(t, func(f *fixture, placement Option) {
		items := sixty[:12]
		f.spread(f.Client(), "a", items, placement)
		f.spread(f.Client(), "b", items, placement)
		var repaired atomic.Bool
		f.spreadWork(f.Client(), "c", items, func(ctx context.Context, _ string) error {
			if !repaired.Load() {
				return errBroken
			}
			<-ctx.Done()
			return nil
		}, placement)
		time.Sleep(20 * time.Second)
		f.running(0, 12, "a", "b")
		if n := f.startsDuring(func() { time.Sleep(2 * time.Minute) }); n > 4 {
			f.Errorf("%d starts are more than two probes and their returns", n)
		}
		f.running(0, 12, "a", "b")
		repaired.Store(true)
		f.even(longestCooldown, 12, "a", "b", "c")
	})
}

func TestItemThatFailsSlowlyAtOneInstanceMovesAlone(t *testing.T) {
	eachPlacement(t, func(f *fixture, placement Option) {
		f.spread(f.Client(), "a", sixty[:6], placement)
		f.running(5*time.Second, 6, "a")
		var bad atomic.Value
		f.spreadWork(f.Client(), "b", sixty[:6], func(ctx context.Context, item string) error {
			bad.CompareAndSwap(nil, item)
			if bad.Load() == item {
				time.Sleep(12 * time.Second)
				return errBroken
			}
			<-ctx.Done()
			return nil
		}, placement)
		f.even(2*stickyDelay, 6, "a", "b")
		f.running(30*time.Second, 4, "a")
		f.running(0, 2, "b")
	})
}

func TestItemThatFailsEverywhereBacksOffAndDisturbsNoOther(t *testing.T) {
	testsize.Slow(t)
	eachPlacement(t, func(f *fixture, placement Option) {
		var attempts atomic.Int64
		var worksAt atomic.Value
		ids := []string{"a", "b", "c", "d"}
		for _, id := range ids {
			f.spreadWork(f.Client(), id, sixty[:14], func(ctx context.Context, item string) error {
				if item == sixty[13] && worksAt.Load() != id {
					attempts.Add(1)
					return errBroken
				}
				<-ctx.Done()
				return nil
			}, placement)
		}
		f.running(5*time.Second, 13, ids...)
		time.Sleep(time.Second)
		before := attempts.Load()
		starts := f.startsDuring(func() { time.Sleep(3 * time.Minute) })
		if failed := int(attempts.Load() - before); starts != failed || failed > 45 {
			f.Errorf("%d starts, of which %d were of the failing item", starts, failed)
		}
		worksAt.Store("c")
		time.Sleep(40 * time.Second)
		f.running(0, 14, ids...)
	})
}

func TestGroupRecoversFromAnOutageOfItsDatabase(t *testing.T) {
	testsize.Slow(t)
	eachPlacement(t, func(f *fixture, placement Option) {
		ids, back := []string{"a", "b", "c"}, time.Now().Add(time.Minute)
		for _, id := range ids {
			f.spreadWork(f.Client(), id, sixty[:12], func(ctx context.Context, _ string) error {
				if time.Now().Before(back) {
					return errBroken
				}
				<-ctx.Done()
				return nil
			}, placement)
		}
		time.Sleep(time.Until(back))
		f.running(longestPause+3*time.Second, 12, ids...)
		f.even(2*time.Minute, 12, ids...)
	})
}
