package group

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// reloading starts an instance that reads its list on its own timer.
func (f *fixture) reloading(id string, period time.Duration, list func() []string, opts ...Option) {
	lists := make(chan []string, 1)
	f.spread(f.Client(), id, list(), append(opts, WithItems(lists))...)
	f.background(func(ctx context.Context) error {
		for {
			select {
			case <-time.After(period):
				replace(lists, list())
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
}

// grantsOf returns the owners and tokens of these items.
func (f *fixture) grantsOf(items []string) map[string]grant {
	f.mu.Lock()
	defer f.mu.Unlock()
	grants := map[string]grant{}
	for _, item := range items {
		grants[item] = grant{f.owners[item], f.tokens[item]}
	}
	return grants
}

// simulateChangingList scales a service up whose list never rests. Each instance also has an item of its own.
func simulateChangingList(f *fixture, dice *rand.Rand) {
	ids, lasting, begun := numbered("i", 2+dice.IntN(3)), sixty[:12+dice.IntN(20)], time.Now()
	delay, period, step := time.Duration(dice.IntN(60))*time.Second, time.Duration(10+dice.IntN(30))*time.Second, time.Duration(3+dice.IntN(5))*time.Second
	for _, id := range ids {
		time.Sleep(time.Duration(dice.Int64N(int64(time.Minute))))
		f.reloading(id, period, func() []string {
			list := append(slices.Clone(lasting), id)
			for i := range 5 {
				list = append(list, fmt.Sprint("passing", i+int(time.Since(begun)/step)))
			}
			return list
		}, WithSticky(delay))
	}
	time.Sleep(delay + 2*time.Minute)
	settled, loads := f.grantsOf(lasting), map[string]int{}
	for _, g := range settled {
		loads[g.id]++
	}
	if all := slices.Sorted(maps.Values(loads)); len(all) != len(ids) || loads[""] > 0 || all[len(all)-1]-all[0] > 1 {
		f.Errorf("the lasting items are spread as %v", loads)
	}
	time.Sleep(2 * time.Minute)
	if later := f.grantsOf(lasting); !maps.Equal(later, settled) {
		f.Errorf("lasting items have moved from %v to %v", settled, later)
	}
	for item, g := range f.grantsOf(ids) {
		if g.id != item {
			f.Errorf("the item that only %s lists runs at %q", item, g.id)
		}
	}
}

// Two pools share a name. Neither can take the other's items.
func TestEqualListsStayEvenBesideAnotherList(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.spread(f.Client(), "a", sixty[:20], sticky)
		f.spread(f.Client(), "c", sixty[20:21], sticky)
		f.spread(f.Client(), "d", sixty[21:22], sticky)
		time.Sleep(2 * driftAfter)
		if n := f.startsDuring(func() {
			f.spread(f.Client(), "b", sixty[:20], sticky)
			f.even(2*time.Minute, 20, "a", "b")
		}); n != 10 {
			f.Errorf("%d items have moved", n)
		}
	})
}

func TestOnlyAWideGapMovesLastingItemsLater(t *testing.T) {
	inCluster(t, func(f *fixture) {
		lists := []chan []string{make(chan []string), make(chan []string)}
		f.spread(f.Client(), "a", sixty[:20], sticky, WithItems(lists[0]))
		f.spread(f.Client(), "b", sixty[:20], sticky, WithItems(lists[1]))
		f.even(2*coldWait, 20, "a", "b")
		lists[0] <- append(slices.Clone(sixty[:20]), "a")
		time.Sleep(2 * time.Minute)
		owners, _ := f.state()
		ofB := filter(sixty[:20], func(item string) bool { return owners[item] == "b" })
		end := func(ended []string) int {
			return f.startsDuring(func() {
				rest := filter(sixty[:20], func(item string) bool { return !slices.Contains(ended, item) })
				lists[0] <- append(slices.Clone(rest), "a")
				lists[1] <- rest
				time.Sleep(2 * listWait)
			})
		}
		if n := end(ofB[:3]); n != 0 {
			f.Errorf("at loads of 11 and 7, %d items have moved", n)
		}
		end(ofB[:8])
		f.even(0, 13, "a", "b")
	})
}
