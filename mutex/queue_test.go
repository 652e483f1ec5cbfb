package mutex_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// offer makes calls for d, at random times with a mean gap. None waits for the one before it.
// It returns how many have succeeded in the second half of d, when a backlog has had time to build.
func offer(d, gap, deadline time.Duration, call func(context.Context) error) int64 {
	var succeeded atomic.Int64
	var calls sync.WaitGroup
	random, begun := rand.New(rand.NewPCG(1, 2)), time.Now()
	for at := time.Duration(0); at < d; at += time.Duration(random.ExpFloat64() * float64(gap)) {
		time.Sleep(at - time.Since(begun))
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), deadline)
			defer cancel()
			if call(ctx) == nil && time.Since(begun) > d/2 && time.Since(begun) <= d {
				succeeded.Add(1)
			}
		})
	}
	calls.Wait()
	return succeeded.Load()
}

// lineUp queues callers of one name, and notes the order of their turns.
type lineUp struct {
	lab
	p     process
	calls []<-chan error
	order []int
}

func (q *lineUp) add(deadline, work time.Duration) {
	n, ctx := len(q.calls), q.within(deadline)
	q.calls = append(q.calls, start(func() error {
		return q.p.Do(ctx, "a", func(ctx context.Context, token int64) error {
			q.order = append(q.order, n)
			return lasting(work)(ctx, token)
		})
	}))
}

func (q *lineUp) wait() []int {
	for _, done := range q.calls {
		<-done
	}
	return q.order
}

func TestOrderChangesOnlyAfterTwoInterruptedUses(t *testing.T) {
	const m = time.Minute
	for interrupted, want := range [][]int{{0, 1, 2, 3, 4, 5}, {0, 1, 2, 3, 4, 5}, {0, 1, 2, 5, 3, 4}} {
		eachKind(t, func(l lab, p process) {
			q := &lineUp{lab: l, p: p}
			q.add(m, 10*time.Second)
			work := []time.Duration{0, 0, m, m}[interrupted:]
			q.add(12*time.Second, work[0])
			q.add(14*time.Second, work[1])
			q.add(15*time.Second, 0)
			q.add(time.Hour, 0) // it can afford to wait
			q.add(24*time.Second, 0)
			if order := q.wait(); !slices.Equal(order, want) {
				l.Errorf("after %d interruptions, the order is %v", interrupted, order)
			}
		})
	}
}

func TestPassesAreBoundedAndEndWithTheBacklog(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		q := &lineUp{lab: l, p: p}
		q.add(time.Minute, 10*time.Second)
		q.add(11*time.Second, time.Minute)
		q.add(16*time.Second, time.Minute)
		q.add(17*time.Second, 0)
		for range 20 {
			q.add(30*time.Second, 0)
		}
		if order := q.wait(); slices.Index(order, 3) != 3+16 {
			l.Errorf("the order is %v", order)
		}
		q = &lineUp{lab: l, p: p}
		q.add(time.Minute, time.Second)
		q.add(2*time.Second, 0)
		q.add(15*time.Second, 0)
		if order := q.wait(); !slices.Equal(order, []int{0, 1, 2}) {
			l.Errorf("after the backlog, the order is %v", order)
		}
	})
}

func TestBacklogSpendsItsTimeOnWorkThatFinishes(t *testing.T) {
	const mean, d = 20 * time.Millisecond, 6 * time.Second
	for name, draw := range map[string]func(*rand.Rand) float64{"even": func(*rand.Rand) float64 { return 1 }, "varied": (*rand.Rand).ExpFloat64} {
		t.Run(name, func(t *testing.T) {
			eachKind(t, func(l lab, p process) {
				random := rand.New(rand.NewPCG(3, 4))
				var useful time.Duration
				begun := time.Now()
				offer(d, mean/3, time.Second, func(ctx context.Context) error {
					return p.Do(ctx, "a", func(ctx context.Context, token int64) error {
						takes := time.Duration(draw(random) * float64(mean))
						if lasting(takes)(ctx, token) == nil {
							useful += takes
						}
						return ctx.Err()
					})
				})
				if all := time.Since(begun); useful < all*85/100 {
					l.Errorf("finished work has taken %v of %v", useful, all)
				}
			})
		})
	}
}

// BenchmarkOverloadedSet offers a name three times the requests that one caller in a loop can finish.
func BenchmarkOverloadedSet(b *testing.B) {
	const work, deadline, counted = 20 * time.Millisecond, time.Second, 4 * time.Second
	for name, opts := range map[string][]mutex.Option{"plain": nil, "Keep": {mutex.Keep(time.Second)}} {
		b.Run(name, func(b *testing.B) {
			c := testcluster.New(b, 3)
			set := mutex.New(c.Node(c.Leader()).Client(), opts...)
			defer set.Close(b.Context())
			call := func(ctx context.Context) error { return set.Do(ctx, "a", lasting(work)) }
			var capacity, finished int64
			for b.Loop() {
				var uses int64
				for begun := time.Now(); time.Since(begun) < counted; uses++ {
					if err := call(b.Context()); err != nil {
						b.Fatal(err)
					}
				}
				capacity += uses
				finished += offer(2*counted, counted/time.Duration(3*uses), deadline, call)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(finished)/float64(capacity), "finished/capacity")
		})
	}
}
