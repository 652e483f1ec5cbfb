package progress_test

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// hiddenDeadline ends with its context, but does not tell when. A set serves such callers first in, first out.
type hiddenDeadline struct{ context.Context }

func (hiddenDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

// setWorkload is the use of one mutex.
type setWorkload struct {
	Seed          uint64
	Sets          int
	Keep, Varied  bool
	Before, After latency
	Classes       []class
}

func drawSetWorkload(seed uint64) setWorkload {
	r := rand.New(rand.NewPCG(seed, 100))
	w := setWorkload{
		Seed: seed, Sets: oneOf(r, 1, 1, 2), Keep: r.IntN(2) == 0, Varied: r.IntN(2) == 0,
		Before: drawLatency(r, ms), After: drawLatency(r, ms, 4*ms),
		Classes: []class{{"requests", oneOf(r, 100*ms, 200*ms), oneOf(r, 700*ms, time.Second, 2*time.Second), oneOf(r, ms, 5*ms, 20*ms)}},
	}
	others := []class{
		{"backfill", 0, oneOf(r, 0, 2*time.Second, time.Minute), oneOf(r, 100*ms, 400*ms)},
		{"reports", 2 * time.Second, oneOf(r, 600*ms, time.Second, 5*time.Second), oneOf(r, 200*ms, 400*ms)},
		{"hasty", 500 * ms, oneOf(r, 10*ms, 100*ms), 20 * ms},
		{"hanging", 5 * time.Second, oneOf(r, 200*ms, 500*ms), time.Hour},
	}
	for _, i := range r.Perm(len(others))[:1+r.IntN(3)] {
		w.Classes = append(w.Classes, others[i])
	}
	return w
}

func (w setWorkload) run(t *testing.T, r rule) []tally {
	const length = 20 * time.Second
	cluster := testcluster.New(t, 3, testcluster.WithSeed(w.Seed))
	w.Before.apply(cluster)
	time.AfterFunc(length/3, func() { w.After.apply(cluster) })
	via := viaSet()
	if w.Keep {
		via = viaSet(mutex.Keep(time.Second))
	}
	var sets []runner
	for range w.Sets {
		sets = append(sets, via(t, cluster.Client()))
	}
	return offerClasses(w.Seed, w.Classes, length, func(ctx context.Context, c class, n int) error {
		if r == plain {
			ctx = hiddenDeadline{ctx}
		}
		if w.Varied {
			c.Work = c.Work/2 + exponential(rand.New(rand.NewPCG(w.Seed, uint64(n))), c.Work/2)
		}
		return sets[n%len(sets)](ctx, func(ctx context.Context, _ int64) error { return sleep(ctx, c.Work) })
	})
}

func TestSetDoesAsWellAsFirstInFirstOut(t *testing.T) {
	testsize.FullOnly(t)
	eachSeed(t, 8, func(t *testing.T, seed uint64) {
		w := drawSetWorkload(seed)
		t.Logf("%+v", w)
		compareClasses(t, w.Classes, w.run)
	})
}
