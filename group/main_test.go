package group

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func TestMain(m *testing.M) {
	testsize.InBubbles()
	goleak.VerifyTestMain(m)
}

// fixture is a cluster in virtual time, and who works on which item of the group "g".
type fixture struct {
	testing.TB
	*testcluster.Cluster

	mu     sync.Mutex
	owners map[string]string
	tokens map[string]int64
	starts int
	peak   int // the most items that one instance has run
}

func inCluster(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) { test(newFixture(t)) })
}

func newFixture(tb testing.TB, opts ...testcluster.Option) *fixture {
	return fixtureOn(tb, testcluster.New(tb, 3, opts...))
}

func fixtureOn(tb testing.TB, cluster *testcluster.Cluster) *fixture {
	return &fixture{TB: tb, Cluster: cluster, owners: map[string]string{}, tokens: map[string]int64{}}
}

// background runs a call that should end only with its context.
func (f *fixture) background(call func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(f.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := call(ctx); ctx.Err() == nil || !errors.Is(err, context.Canceled) {
			f.Errorf("the call has returned %v", err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	f.Cleanup(stop)
	return stop
}

// spread runs an instance whose work ends with its context.
func (f *fixture) spread(c client.RaftLockClient, id string, items []string, opts ...Option) (stop func()) {
	return f.spreadWork(c, id, items, func(ctx context.Context, _ string) error { <-ctx.Done(); return nil }, opts...)
}

func (f *fixture) spreadWork(c client.RaftLockClient, id string, items []string, work func(context.Context, string) error, opts ...Option) (stop func()) {
	return f.background(func(ctx context.Context) error {
		load := 0
		return Spread(ctx, c, "g", items, func(ctx context.Context, item string, token int64) error {
			f.mu.Lock()
			if f.owners[item] != "" || token <= f.tokens[item] {
				f.Errorf("%s got %s with token %d, after %q with %d", id, item, token, f.owners[item], f.tokens[item])
			}
			f.owners[item], f.tokens[item] = id, token
			f.starts++
			load++
			f.peak = max(f.peak, load)
			f.mu.Unlock()
			defer func() {
				f.mu.Lock()
				defer f.mu.Unlock()
				delete(f.owners, item)
				load--
			}()
			return work(ctx, item)
		}, append(opts, WithID(id))...)
	})
}

func (f *fixture) state() (owners map[string]string, starts int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.owners), f.starts
}

// within returns how long it takes until a condition holds.
func (f *fixture) within(limit time.Duration, what string, holds func() bool) time.Duration {
	f.Helper()
	begun := time.Now()
	for ; !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Since(begun) > limit {
			f.Fatalf("not within %v: %s", limit, what)
		}
	}
	synctest.Wait() // for all else of this instant: a former leader queues again
	return time.Since(begun)
}

// balanced waits until the items are where Balance puts them.
func (f *fixture) balanced(limit time.Duration, items []string, ids ...string) time.Duration {
	f.Helper()
	want := Balance(items, instances(ids...))
	return f.within(limit, fmt.Sprint("the items are spread over ", ids), func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return maps.Equal(f.owners, want)
	})
}

// numbered returns sorted names.
func numbered(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("%s%05d", prefix, i))
	}
	return names
}

func instances(ids ...string) (list []Instance) {
	for _, id := range ids {
		list = append(list, Instance{ID: id})
	}
	return list
}

const stickyDelay = 10 * time.Second

var placements = map[string]Option{"balance": WithPlacement(Balance), "sticky": WithSticky(stickyDelay)}

func eachPlacement(t *testing.T, test func(f *fixture, placement Option)) {
	for name, placement := range placements {
		t.Run(name, func(t *testing.T) { inCluster(t, func(f *fixture) { test(f, placement) }) })
	}
}

// loads returns how many items run at each of these instances.
func (f *fixture) loads(ids ...string) []int {
	f.mu.Lock()
	defer f.mu.Unlock()
	byID, loads := map[string]int{}, make([]int, len(ids))
	for _, id := range f.owners {
		byID[id]++
	}
	for i, id := range ids {
		loads[i] = byID[id]
	}
	return loads
}

func sum(numbers []int) (total int) {
	for _, n := range numbers {
		total += n
	}
	return total
}

// running waits until these instances together run n items.
func (f *fixture) running(limit time.Duration, n int, ids ...string) {
	f.Helper()
	f.within(limit, fmt.Sprint(n, " items run at ", ids), func() bool { return sum(f.loads(ids...)) == n })
}

func (f *fixture) isEven(n int, ids ...string) bool {
	loads := f.loads(ids...)
	return sum(loads) == n && slices.Max(loads)-slices.Min(loads) <= 1
}

// even waits until n items run at these instances, with loads that differ by at most one.
func (f *fixture) even(limit time.Duration, n int, ids ...string) {
	f.Helper()
	f.within(limit, fmt.Sprint(n, " items are even at ", ids), func() bool { return f.isEven(n, ids...) })
}

func (f *fixture) wantPeak(most int) {
	f.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.peak > most {
		f.Errorf("one instance has run %d items, want at most %d", f.peak, most)
	}
}

// startsDuring returns how often work starts while change runs.
func (f *fixture) startsDuring(change func()) int {
	_, before := f.state()
	change()
	_, after := f.state()
	return after - before
}
