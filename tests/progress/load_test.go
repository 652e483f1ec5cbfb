package progress_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	ms = time.Millisecond

	meanWork = 40 * ms
	// usualRate, in requests a second, keeps the lock busy for about two thirds of the time.
	usualRate = 15
)

// The first deadline is shorter than a commit.
var mixedDeadlines = []time.Duration{ms, 500 * ms, time.Second, time.Second, 2 * time.Second, 2 * time.Second, 2 * time.Second}

// load sends requests for one lock to the instances of a service.
type load struct {
	t         *testing.T
	seed      uint64
	instances []runner
	requests  sync.WaitGroup
	inside    atomic.Int32
	finished  atomic.Int64
}

type request struct {
	deadline, work time.Duration
	cancelAfter    time.Duration // 0 is never
	fails          bool
}

// offer sends requests for d, and returns how many have finished their work in that time. It does not
// wait for the others. Each call sends the same requests, so two counts do not differ by chance.
func (l *load) offer(ctx context.Context, rate float64, d time.Duration, deadlines ...time.Duration) int64 {
	random := rand.New(rand.NewPCG(l.seed, 0))
	before := l.finished.Load()
	for end := time.Now().Add(d); time.Now().Before(end); {
		r := request{
			deadline: deadlines[random.IntN(len(deadlines))],
			work:     meanWork/2 + time.Duration(random.Int64N(int64(meanWork))),
			fails:    random.IntN(20) == 0,
		}
		if random.IntN(20) == 0 {
			r.cancelAfter = time.Duration(random.Int64N(int64(r.deadline)))
		}
		run := l.instances[random.IntN(len(l.instances))]
		l.requests.Go(func() {
			if l.serve(ctx, run, r) == nil {
				l.finished.Add(1)
			}
		})
		time.Sleep(time.Duration(random.ExpFloat64() / rate * float64(time.Second)))
	}
	return l.finished.Load() - before
}

func (l *load) serve(ctx context.Context, run runner, r request) error {
	ctx, cancel := context.WithTimeout(ctx, r.deadline)
	defer cancel()
	if r.cancelAfter > 0 {
		defer time.AfterFunc(r.cancelAfter, cancel).Stop()
	}
	return run(ctx, func(ctx context.Context, _ int64) error {
		defer l.inside.Add(-1)
		if l.inside.Add(1) > 1 {
			l.t.Error("two requests work at once")
		}
		select {
		case <-time.After(r.work):
		case <-ctx.Done():
		}
		if r.fails {
			return errors.New("the work has failed")
		}
		return ctx.Err()
	})
}
