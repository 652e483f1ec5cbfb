package group

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

var sticky = placements["sticky"]

// lagging is a client that hears of changes late.
type lagging struct {
	client.RaftLockClient
	lag time.Duration
}

func (c lagging) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	res, err := c.RaftLockClient.GetLocks(ctx, req)
	select {
	case <-time.After(c.lag):
	case <-ctx.Done():
	}
	return res, err
}

// rollout replaces each instance, and returns how often an item has moved on average. The
// instances' views lag by different times, and their work takes different times to stop.
func (f *fixture) rollout(count, size int, newFirst bool) float64 {
	items, old, fresh := numbered("p", count), numbered("old", size), numbered("new", size)
	start := func(id string) func() {
		return f.spreadWork(lagging{f.Client(), time.Duration(mix(hash(id))%100) * time.Millisecond}, id, items, func(ctx context.Context, item string) error {
			<-ctx.Done()
			time.Sleep(time.Duration(mix(hash(item))%3) * 50 * time.Millisecond)
			return nil
		}, sticky)
	}
	var stops []func()
	for _, id := range old {
		stops = append(stops, start(id))
	}
	time.Sleep(stickyDelay + 2*time.Second)
	f.even(0, count, old...)
	return float64(f.startsDuring(func() {
		for i, stop := range stops {
			if !newFirst {
				stop()
				time.Sleep(time.Second)
			}
			start(fresh[i])
			time.Sleep(time.Second)
			stop()
			f.running(time.Second, count, slices.Concat(old, fresh)...)
		}
		time.Sleep(stickyDelay + 2*time.Second)
		f.even(0, count, fresh...)
	})) / float64(count)
}

func testRollouts(t *testing.T, count, size int) {
	for newFirst, most := range map[bool]float64{true: 1.2, false: 1.5} {
		t.Run(fmt.Sprint("newFirst=", newFirst), func(t *testing.T) {
			inCluster(t, func(f *fixture) {
				moves := f.rollout(count, size, newFirst)
				f.Logf("%d items on %d instances: %.2f moves of an item", count, size, moves)
				if moves > most {
					f.Errorf("want at most %v", most)
				}
			})
		})
	}
}

func TestRolloutMovesEachItemAboutOnce(t *testing.T) { testRollouts(t, 60, 10) }

func TestMeasureLargeRollout(t *testing.T) {
	testsize.MeasureOnly(t)
	testRollouts(t, 1000, 100)
}

func TestStickyGroupStartsEachItemOnceAndTakesOverAtOnce(t *testing.T) {
	inCluster(t, func(f *fixture) {
		dying := f.Client()
		f.spread(f.Client(), "a", sixty, sticky)
		time.Sleep(2 * time.Second)
		stop := f.spread(f.Client(), "b", sixty, sticky)
		f.spread(dying, "c", sixty, sticky)
		f.even(1500*time.Millisecond, 60, "a", "b", "c")
		time.Sleep(2 * stickyDelay)
		if _, starts := f.state(); starts != 60 {
			f.Errorf("%d starts", starts)
		}
		stop()
		f.even(100*time.Millisecond, 60, "a", "c")
		dying.Cut()
		f.even(defaultTTL+time.Second/2, 60, "a")
	})
}

func TestNewInstancesGetTheirShareAfterTheDelay(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.spread(f.Client(), "a", sixty, WithSticky(0))
		f.even(time.Second/2, 60, "a")
		starts := f.startsDuring(func() {
			for _, id := range []string{"b", "c", "d"} {
				f.spread(f.Client(), id, sixty, sticky)
				time.Sleep(3 * time.Second)
			}
			f.even(0, 60, "a")
			f.even(stickyDelay, 60, "a", "b", "c", "d")
		})
		if starts != 45 {
			f.Errorf("%d items have moved", starts)
		}
	})
}

func TestCrashLoopTakesNothing(t *testing.T) {
	inCluster(t, func(f *fixture) {
		ids, c := []string{"a", "b", "c", "d"}, f.Client()
		for _, id := range ids {
			f.spread(f.Client(), id, sixty, sticky)
		}
		stop := f.spread(c, "e", sixty, sticky)
		time.Sleep(2 * stickyDelay)
		crashes := func() {
			for range 4 {
				c.Cut()
				go stop()
				c = f.Client()
				stop = f.spread(c, "e", sixty, sticky)
				time.Sleep(7 * time.Second)
			}
		}
		crashes() // it loses the share that it had
		f.even(0, 60, ids...)
		if n := f.startsDuring(crashes); n != 0 {
			f.Errorf("%d items have moved", n)
		}
		f.even(0, 60, ids...)
	})
}

func TestNewGroupSharesAtOnceUntilAnInstanceEndsYoung(t *testing.T) {
	inCluster(t, func(f *fixture) {
		slow := WithSticky(time.Minute)
		f.spread(f.Client(), "a", sixty, slow)
		f.even(2*coldWait, 60, "a")
		stop := f.spread(f.Client(), "b", sixty, slow)
		f.even(time.Second, 60, "a", "b")
		stop()
		time.Sleep(time.Second)
		f.even(0, 60, "a")
		if n := f.startsDuring(func() { f.spread(f.Client(), "c", sixty, slow); time.Sleep(30 * time.Second) }); n != 0 {
			f.Errorf("%d items have moved to what may be a crash loop", n)
		}
		f.even(time.Minute, 60, "a", "c")
	})
}

// unready is a client that gets no lock before a certain time.
type unready struct {
	client.RaftLockClient
	until time.Time
}

func (c unready) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	time.Sleep(time.Until(c.until))
	return c.RaftLockClient.Acquire(ctx, req)
}

func TestFirstListFromAChannelWaitsForTheCluster(t *testing.T) {
	inCluster(t, func(f *fixture) {
		for i, id := range []string{"0", "1"} {
			lists := make(chan []string, 1)
			lists <- sixty
			f.spread(unready{f.Client(), time.Now().Add(coldWait + time.Duration(i+1)*time.Second)}, id, nil, sticky, WithItems(lists))
		}
		f.even(stickyDelay, 60, "0", "1")
		f.wantPeak(30)
	})
}

func TestQuickRollbackKeepsTheLoadSpread(t *testing.T) {
	inCluster(t, func(f *fixture) {
		var stops []func()
		for _, id := range numbered("old", 5) {
			stops = append(stops, f.spread(f.Client(), id, sixty[:20], sticky))
		}
		time.Sleep(stickyDelay + time.Second)
		for i, id := range numbered("new", 8) {
			next := f.spread(f.Client(), id, sixty[:20], sticky)
			time.Sleep(time.Second / 2)
			stops[i%4]()
			stops[i%4] = next
			time.Sleep(time.Second / 2)
		}
		f.running(0, 20, append(numbered("old", 5), numbered("new", 8)...)...)
		f.wantPeak(8)
	})
}

func TestNewItemsInterruptNoRunningOne(t *testing.T) {
	inCluster(t, func(f *fixture) {
		ids, lists := []string{"a", "b", "c"}, map[string]chan []string{}
		for _, id := range ids {
			lists[id] = make(chan []string)
			f.spread(f.Client(), id, sixty[:10], sticky, WithItems(lists[id]))
		}
		time.Sleep(2 * stickyDelay)
		for round, n := range []int{11, 12, 20, 29, 30, 31} {
			before, _ := f.state()
			for _, id := range ids {
				lists[id] <- sixty[:n]
				time.Sleep(time.Duration(round%2) * time.Second)
			}
			time.Sleep(2 * time.Second)
			f.even(0, n, ids...)
			if after, _ := f.state(); moved(before, after) != 0 {
				f.Errorf("%d items have moved for a list of %d", moved(before, after), n)
			}
		}
	})
}

func TestCapacityLeavesItemsUnowned(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.spread(f.Client(), "a", sixty, sticky, WithCapacity(10))
		f.spread(f.Client(), "b", sixty, sticky, WithCapacity(30))
		time.Sleep(2 * stickyDelay)
		groups, err := grouprecord.List(f.Context(), f.Client(), "g")
		if _, starts := f.state(); err != nil || starts != 40 || groups[0].Unowned != 20 || groups[0].ListsDiffer {
			f.Errorf("after %d starts: %v, %v", starts, groups, err)
		}
		f.spread(f.Client(), "c", sixty, sticky)
		f.running(time.Second, 20, "c")
		f.even(2*stickyDelay, 50, "b", "c")
	})
}

func TestWorkThatStopsCountsAgainstTheCapacity(t *testing.T) {
	inCluster(t, func(f *fixture) {
		lists := make(chan []string)
		f.spreadWork(f.Client(), "a", sixty[:5], func(ctx context.Context, _ string) error {
			if n := f.loads("a")[0]; n > 3 {
				f.Errorf("%d items run", n)
			}
			<-ctx.Done()
			time.Sleep(2 * time.Second)
			return nil
		}, WithSticky(0), WithCapacity(3), WithItems(lists))
		f.running(time.Second, 3, "a")
		if n := f.startsDuring(func() { lists <- sixty[5:]; time.Sleep(3 * time.Second) }); n != 3 {
			f.Errorf("%d new items have started", n)
		}
	})
}

func TestEveryItemRunsWhileARolloutChangesThePlacement(t *testing.T) {
	inCluster(t, func(f *fixture) {
		ids := numbered("i", 9)
		var stops []func()
		for i, id := range ids {
			stops = append(stops, f.spread(f.Client(), id, sixty, []Option{placements["balance"], sticky}[i/3%2]))
			time.Sleep(time.Second)
			f.running(0, 60, ids...)
			if i >= 3 {
				stops[i-3]()
				f.running(time.Second/2, 60, ids...)
			}
		}
		f.balanced(time.Second, sixty, ids[6:]...)
	})
}

func stickyView(items []string, size int) view {
	v := view{owners: map[string]grant{}}
	for _, id := range numbered("i", size) {
		v.instances = append(v.instances, grouprecord.Holder{ID: id, List: "l", Items: len(items), Health: grouprecord.Healthy, Sticky: grouprecord.Steady})
	}
	return v
}

// arrivals returns the instance that claims each item which it does not have yet.
func arrivals(t *testing.T, name string, items []string, v view) map[string]string {
	to := map[string]string{}
	for _, h := range v.instances {
		for item, c := range claimsOf(situation{view: v, group: name, self: h, items: items}) {
			if c != take && c != own {
				continue
			}
			if to[item] != "" {
				t.Fatalf("%s and %s claim %s", to[item], h.ID, item)
			}
			to[item] = h.ID
		}
	}
	return to
}

func TestSmallGroupsUseAllInstances(t *testing.T) {
	owners := map[string]string{}
	for _, name := range numbered("topic", 100) {
		owners[name] = arrivals(t, name, sixty[:1], stickyView(sixty[:1], 5))[sixty[0]]
	}
	if n := busiest(owners); n > 30 {
		t.Errorf("one of 5 instances has %d of 100 groups", n)
	}
}

// That is why instances agree although their views have different ages.
func TestPlanStaysTheSameWhileItIsCarriedOut(t *testing.T) {
	for seed := range uint64(300) {
		dice := rand.New(rand.NewPCG(seed, 0))
		items := sixty[:1+dice.IntN(30)]
		v := stickyView(items, 1+dice.IntN(6))
		for i, item := range items {
			if seed%3 == 0 || dice.IntN(3) > 0 {
				v.owners[item] = grant{v.instances[dice.IntN(1+dice.IntN(len(v.instances)))].ID, int64(i)}
			}
		}
		for plan := arrivals(t, "g", items, v); len(plan) > 0; {
			next := slices.Sorted(maps.Keys(plan))
			if free := filter(next, v.isFree); len(free) > 0 { // they need no hand-over, and so arrive first
				next = free
			}
			item := next[dice.IntN(len(next))]
			v.owners[item] = grant{plan[item], int64(100 - len(plan))}
			delete(plan, item)
			if now := arrivals(t, "g", items, v); !maps.Equal(now, plan) {
				t.Fatalf("seed %d: the plan %v has become %v", seed, plan, now)
			}
		}
		f := fixture{owners: map[string]string{}}
		for item, owner := range v.owners {
			f.owners[item] = owner.id
		}
		if !f.isEven(len(items), numbered("i", len(v.instances))...) {
			t.Fatalf("seed %d: the owners are %v", seed, f.owners)
		}
	}
}
