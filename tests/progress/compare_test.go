package progress_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// rule says whether a run uses the adaptive rule, or the plain one that it replaces.
type rule bool

const plain, adaptive rule = false, true

// eachSeed runs a test with the usual number of seeds, or with RAFTLOCK_SIM_SEEDS.
func eachSeed(t *testing.T, usual int, test func(t *testing.T, seed uint64)) {
	count, err := strconv.Atoi(os.Getenv("RAFTLOCK_SIM_SEEDS"))
	if err != nil {
		count = testsize.Raced(1, usual)
	}
	for i := range count {
		seed := testsize.FirstSeed() + uint64(i)
		t.Run(fmt.Sprint("RAFTLOCK_TEST_SEED=", seed), func(t *testing.T) { test(t, seed) })
	}
}

// withBothRules runs a workload twice, each time in a new bubble.
func withBothRules[T any](t *testing.T, run func(*testing.T, rule) T) (withPlain, withAdaptive T) {
	synctest.Test(t, func(t *testing.T) { withPlain = run(t, plain) })
	synctest.Test(t, func(t *testing.T) { withAdaptive = run(t, adaptive) })
	return withPlain, withAdaptive
}

func oneOf[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

func exponential(random *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration(random.ExpFloat64() * float64(mean))
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// latency is that of the disks of three members, and of the links between them.
type latency struct{ Disk, Jitter, Link time.Duration }

func drawLatency(random *rand.Rand, disks ...time.Duration) latency {
	disk := oneOf(random, disks...)
	return latency{disk, oneOf(random, 0, disk), oneOf(random, 0, disk)}
}

func (l latency) apply(c *testcluster.Cluster) {
	for i := range 3 {
		c.DelayDisk(i, l.Disk, l.Jitter)
		c.Delay(i, (i+1)%3, l.Link, 0)
		c.Delay(i, (i+2)%3, l.Link, 0)
	}
}

// class is one kind of caller.
type class struct {
	Name     string
	Gap      time.Duration // the mean time between calls; 0 is one caller in a loop
	Deadline time.Duration // 0 is none
	Work     time.Duration
}

// tally counts the calls of a class.
type tally struct{ made, finished int }

// callFunc makes the nth call of a class.
type callFunc func(ctx context.Context, c class, n int) error

// offerClasses makes the calls of all classes for d, and waits for them.
func offerClasses(seed uint64, classes []class, d time.Duration, call callFunc) []tally {
	tallies := make([]tally, len(classes))
	var all sync.WaitGroup
	for i, c := range classes {
		all.Go(func() { tallies[i] = c.offer(rand.New(rand.NewPCG(seed, uint64(i))), d, call) })
	}
	all.Wait()
	return tallies
}

func (c class) offer(random *rand.Rand, d time.Duration, call callFunc) (sum tally) {
	var mu sync.Mutex
	var calls sync.WaitGroup
	for end := time.Now().Add(d); time.Now().Before(end); sum.made++ {
		n := sum.made
		calls.Go(func() {
			ctx, cancel := context.Background(), func() {}
			if c.Deadline > 0 {
				ctx, cancel = context.WithTimeout(ctx, c.Deadline)
			}
			defer cancel()
			if call(ctx, c, n) == nil {
				mu.Lock()
				defer mu.Unlock()
				sum.finished++
			}
		})
		if time.Sleep(exponential(random, c.Gap)); c.Gap == 0 {
			calls.Wait()
		}
	}
	calls.Wait()
	return sum
}

// compareClasses checks each class of which the plain rule finishes 90 %. The order of goroutines
// differs between runs, so the adaptive rule may finish 2 % and two calls fewer. Where the plain
// rule loses calls, too, it may lose as many again.
func compareClasses(t *testing.T, classes []class, run func(*testing.T, rule) []tally) {
	want, got := withBothRules(t, run)
	for i, c := range classes {
		report, lost := t.Logf, want[i].made-want[i].finished
		if lost <= want[i].made/10 && got[i].finished < want[i].finished*98/100-2-lost {
			report = t.Errorf
		}
		report("%s: %+v, and with the plain rule %+v", c.Name, got[i], want[i])
	}
}
