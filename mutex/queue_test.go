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

func TestCallerWithTooLittleTimeLetsOthersPass(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		calls := []<-chan error{start(func() error { return p.Do(l.Context(), "a", lasting(time.Minute)) })}
		var order []string
		do := func(who string, ctx context.Context) {
			calls = append(calls, start(func() error {
				return p.Do(ctx, "a", func(context.Context, int64) error { order = append(order, who); return nil })
			}))
		}
		do("shortest", l.within(61*time.Second))
		do("short", l.within(62*time.Second))
		calls = append(calls, start(func() error {
			if err := p.Lock(l.within(61*time.Second), "a"); err != nil {
				return err
			}
			order = append(order, "Lock")
			return p.Unlock(l.Context(), "a")
		}))
		do("enough", l.within(time.Hour))
		do("unlimited", l.Context())
		do("plenty", l.within(2*time.Hour))
		for _, done := range calls {
			l.must(<-done)
		}
		if !slices.Equal(order, []string{"Lock", "enough", "unlimited", "plenty", "short", "shortest"}) {
			l.Errorf("the order is %v", order)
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
