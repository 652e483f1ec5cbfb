package group

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/grouprecord"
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

func TestWhichFailuresMoveAnItem(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		items, failing int
		attempts       []time.Duration
		others         grouprecord.Health
		moves          bool
	}{
		"one reset of all connections":      {4, 4, []time.Duration{90 * s, 0}, grouprecord.Healthy, false},
		"occasional errors of one item":     {1, 1, []time.Duration{127 * s, 140 * s, 120 * s}, grouprecord.Healthy, false},
		"a long timeout of the only item":   {1, 1, []time.Duration{127 * s, 127 * s, 127 * s}, grouprecord.Healthy, true},
		"nearly all, beside a few errors":   {20, 19, make([]time.Duration, giveUpCount), grouprecord.Degraded, true},
		"the only one, beside a few errors": {1, 1, make([]time.Duration, giveUpCount), grouprecord.Degraded, true},
		"the only one, as everywhere":       {1, 1, make([]time.Duration, giveUpCount), grouprecord.Failing, false},
		"nearly all, as everywhere":         {20, 19, make([]time.Duration, giveUpCount), grouprecord.Failing, false},
	} {
		h, now, items := health{failures: map[string]failure{}}, time.Now(), sixty[:c.items]
		for _, ran := range c.attempts {
			now = now.Add(ran)
			for _, item := range items[:c.failing] {
				h.failed(item, outcome{ran: ran}, now)
			}
			h.assess(items, []grouprecord.Health{c.others, c.others}, now)
		}
		if given := h.giveUpDue(items, now.Add(hearOthers)); len(given) > 0 != c.moves {
			t.Errorf("%s: it gives up %v", name, given)
		}
	}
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

func TestWorkThatFailsLateMovesAndStaysAway(t *testing.T) {
	for lasts, attempts := range map[time.Duration]int32{5 * time.Second: 3, 20 * time.Second: 1, 70 * time.Second: 2} {
		t.Run(lasts.String(), func(t *testing.T) {
			eachPlacement(t, func(f *fixture, placement Option) {
				var failures atomic.Int32
				f.spread(f.Client(), "a", sixty[:4], placement)
				f.spreadWork(f.Client(), "b", sixty[:4], func(ctx context.Context, _ string) error {
					select {
					case <-time.After(lasts):
						failures.Add(1)
						return errBroken
					case <-ctx.Done():
						return nil
					}
				}, placement)
				f.even(5*time.Second, 4, "a", "b")
				time.Sleep(time.Duration(attempts)*lasts + 3*time.Second)
				f.running(0, 4, "a")
				if n := failures.Load(); n != 2*attempts {
					f.Errorf("two items have moved after %d failures, want %d each", n, attempts)
				}
				for range 2 * firstCooldown / time.Second {
					time.Sleep(time.Second)
					if n := f.loads("b")[0]; n > 1 {
						f.Fatalf("the broken instance has taken %d items back", n)
					}
				}
			})
		})
	}
}

func TestItemThatHasFailedEverywhereLeavesTheBrokenInstance(t *testing.T) {
	eachPlacement(t, func(f *fixture, placement Option) {
		items, hiccup := sixty[:8], time.Now().Add(50*time.Second)
		f.spreadWork(f.Client(), "a", items, func(ctx context.Context, _ string) error {
			if time.Now().Before(hiccup) {
				var cancel context.CancelFunc
				ctx, cancel = context.WithDeadline(ctx, hiccup)
				defer cancel()
			}
			<-ctx.Done()
			return ctx.Err()
		}, placement)
		time.Sleep(time.Until(hiccup) + time.Second)
		f.spreadWork(f.Client(), "b", items, func(context.Context, string) error { return errBroken }, placement)
		time.Sleep(longestPause + time.Second/2)
		f.running(5*time.Second, len(items), "a")
	})
}

func TestFullMetadataLeavesRoomToAnnounceFailures(t *testing.T) {
	inCluster(t, func(f *fixture) {
		metadata := map[string]string{}
		for _, key := range numbered(strings.Repeat("k", 59), 24) {
			metadata[key] = strings.Repeat("v", 256)
		}
		opts := []Option{sticky, WithCapacity(2), WithMetadata(metadata)}
		f.spreadWork(f.Client(), "a", sixty[:2], func(context.Context, string) error { return errBroken }, opts...)
		f.spread(f.Client(), "b", sixty[:2], opts...)
		f.running(10*time.Second, 2, "b")
		for list, err := range Watch(f.Context(), f.Client(), "g") {
			if err != nil || len(list) != 2 || !maps.Equal(list[0].Metadata, metadata) {
				f.Errorf("the instances are %v, %v", list, err)
			}
			break
		}
	})
}

func TestItemThatFailsEverywhereBacksOffAndDisturbsNoOther(t *testing.T) {
	testsize.FullOnly(t)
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

// failUntil is work that fails at once before a time.
func failUntil(back time.Time) func(context.Context, string) error {
	return func(ctx context.Context, _ string) error {
		if time.Now().Before(back) {
			return errBroken
		}
		<-ctx.Done()
		return nil
	}
}

func TestInstanceThatStartsInAnOutageGetsOnlyItsShare(t *testing.T) {
	eachPlacement(t, func(f *fixture, placement Option) {
		ids, work := []string{"a", "b", "c", "d"}, failUntil(time.Now().Add(20*time.Second))
		for _, id := range ids[:3] {
			f.spreadWork(f.Client(), id, sixty[:12], work, placement)
		}
		time.Sleep(18 * time.Second)
		if groups, err := grouprecord.List(f.Context(), f.Client(), "g"); err != nil || groups[0].Unowned != 12 {
			f.Errorf("the status hides the outage: %v, %v", groups, err)
		}
		f.spreadWork(f.Client(), "d", sixty[:12], work, placement)
		f.even(15*time.Second, 12, ids...)
		f.wantPeak(6)
	})
}

func TestInstanceThatStaysBrokenAfterAnOutageLosesItsShare(t *testing.T) {
	eachPlacement(t, func(f *fixture, placement Option) {
		for id, outage := range map[string]time.Duration{"a": 5 * time.Second, "b": 5 * time.Second, "c": time.Hour} {
			f.spreadWork(f.Client(), id, sixty[:12], failUntil(time.Now().Add(outage)), placement)
		}
		time.Sleep(5 * time.Second)
		f.running(15*time.Second, 12, "a", "b")
	})
}

// The backoffs of c are at their longest when the others recover.
func TestLongBackoffKeepsNoItemAtABrokenInstance(t *testing.T) {
	eachPlacement(t, func(f *fixture, placement Option) {
		back := time.Now().Add(2 * time.Minute)
		for id, until := range map[string]time.Time{"a": back, "b": back, "c": back.Add(time.Hour)} {
			f.spreadWork(f.Client(), id, sixty[:12], failUntil(until), placement)
		}
		time.Sleep(time.Until(back))
		f.within(longestPause+3*time.Second, "a and b work again", func() bool { return sum(f.loads("a", "b")) >= 8 })
		f.running(recoveredAfter+10*time.Second, 12, "a", "b")
	})
}

func TestBadItemsElsewhereDoNotExcuseABrokenInstance(t *testing.T) {
	now, others := time.Now(), []grouprecord.Health{grouprecord.Degraded, grouprecord.Degraded}
	for failing, want := range map[int]int{1: 0, 4: 4} {
		h := health{failures: map[string]failure{}}
		for i := range failing * giveUpCount {
			h.failed(sixty[i%failing], outcome{}, now)
		}
		h.assess(sixty[:4], others, now)
		if given := h.giveUpDue(sixty[:4], now.Add(hearOthers)); len(given) != want {
			t.Errorf("of %d failing items, %v are given up", failing, given)
		}
	}
}
