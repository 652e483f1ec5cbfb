package progress_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// spreadWorkload has failures for which no instance is to blame, so no move can help.
type spreadWorkload struct {
	Seed             uint64
	Instances, Items int
	Sticky           bool
	Disk             time.Duration // its latency in the second half

	Outages   []outage      // of a database
	Spared    int           // so many of each three items do not need that database
	Notice    time.Duration // running work notices an outage within this time
	Timeout   time.Duration // of an attempt to start in an outage
	Scattered bool          // each item also fails once, at a time of its own
}

type outage struct{ From, For time.Duration }

const spreadLength = 4 * time.Minute

func drawSpreadWorkload(seed uint64) spreadWorkload {
	const s = time.Second
	r := rand.New(rand.NewPCG(seed, 300))
	w := spreadWorkload{
		Seed: seed, Instances: oneOf(r, 2, 3, 5), Sticky: seed%2 == 0, Disk: oneOf(r, ms, 10*ms),
		Spared: oneOf(r, 0, 0, 1), Notice: oneOf(r, ms, 2*s), Timeout: oneOf(r, 0, 5*ms, 3*s, 20*s), Scattered: r.IntN(2) == 0,
	}
	if w.Items = 6 * w.Instances; w.Instances == 2 {
		w.Spared = 0 // otherwise all work of one may fail, and little of the other, as if it were broken
	}
	for _, from := range []time.Duration{oneOf(r, 30*s, 70*s), 140 * s}[:1+r.IntN(2)] {
		w.Outages = append(w.Outages, outage{from, oneOf(r, 50*ms, 5*s, 20*s, 40*s)})
	}
	return w
}

// fate returns whether work that starts now will run, and when it fails.
func (w spreadWorkload) fate(item int, now time.Duration) (runs bool, failsAt time.Duration) {
	r := rand.New(rand.NewPCG(w.Seed, uint64(item)))
	own, notice := time.Duration(r.Int64N(int64(spreadLength))), time.Duration(r.Int64N(int64(w.Notice)))
	if failsAt = 2 * spreadLength; w.Scattered && own > now {
		failsAt = own
	}
	for _, o := range w.Outages {
		switch {
		case item%3 < w.Spared:
		case now < o.From:
			failsAt = min(failsAt, o.From+notice)
		case now < o.From+o.For:
			return false, now + w.Timeout
		}
	}
	return true, failsAt
}

// retryInPlace repeats work with the backoff of Spread, which then sees no failure.
func retryInPlace(ctx context.Context, work func() error) error {
	for pause := 100 * ms; ; pause = min(2*pause, 30*time.Second) {
		begun := time.Now()
		if _ = work(); time.Since(begun) >= time.Minute {
			pause = 100 * ms
		}
		if err := sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// itemTally is what has happened to an item.
type itemTally struct {
	owner, moves int
	up           time.Duration
}

func (w spreadWorkload) run(t *testing.T, r rule) []itemTally {
	const settled = 5 * time.Second
	cluster := testcluster.New(t, 1, testcluster.WithSeed(w.Seed))
	cluster.DelayDisk(0, ms, 0)
	time.AfterFunc(spreadLength/2, func() { cluster.DelayDisk(0, w.Disk, w.Disk) })
	var mu sync.Mutex
	tallies, begun := make([]itemTally, w.Items), time.Now()
	attempt := func(ctx context.Context, instance, item int) error {
		from := time.Since(begun)
		runs, failsAt := w.fate(item, from)
		_ = sleep(ctx, failsAt-from) // Spread knows whether its context has ended
		mu.Lock()
		defer mu.Unlock()
		sum := &tallies[item]
		if from > settled && from < spreadLength && sum.owner != instance {
			sum.moves++
		}
		if sum.owner = instance; runs {
			sum.up += time.Since(begun) - from
		}
		return errors.New("the work has failed")
	}
	ctx, cancel := context.WithTimeout(t.Context(), spreadLength)
	defer cancel()
	var instances sync.WaitGroup
	for i := range w.Instances {
		locks := cluster.Client()
		instances.Go(func() {
			err := group.Spread(ctx, locks, "g", w.items(), func(ctx context.Context, name string, _ int64) error {
				item, _ := strconv.Atoi(name)
				if r == plain {
					return retryInPlace(ctx, func() error { return attempt(ctx, i, item) })
				}
				return attempt(ctx, i, item)
			}, w.options(i)...)
			if ctx.Err() == nil {
				t.Error(err)
			}
		})
		time.Sleep(137 * ms)
	}
	instances.Wait()
	return tallies
}

func (w spreadWorkload) items() (names []string) {
	for i := range w.Items {
		names = append(names, strconv.Itoa(i))
	}
	return names
}

func (w spreadWorkload) options(instance int) []group.Option {
	opts := []group.Option{group.WithID(fmt.Sprint("n", instance)), group.WithTTL(time.Minute), group.OnError(func(string, error) {})}
	if w.Sticky {
		opts = append(opts, group.WithSticky(time.Minute))
	}
	return opts
}

func TestSpreadDoesAsWellAsRetryingInPlace(t *testing.T) {
	testsize.FullOnly(t)
	eachSeed(t, 4, func(t *testing.T, seed uint64) {
		w := drawSpreadWorkload(seed)
		t.Logf("%+v", w)
		want, got := withBothRules(t, w.run)
		for i := range want {
			// Each attempt of Spread needs a new grant, and some wait for news of the other instances.
			if got[i].moves > want[i].moves || got[i].up < want[i].up-spreadLength/50 {
				t.Fatalf("item %d has moved %d times and run for %v; with the plain rule, %d times and %v", i, got[i].moves, got[i].up, want[i].moves, want[i].up)
			}
		}
	})
}
