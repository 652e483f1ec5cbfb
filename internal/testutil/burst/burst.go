package burst

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
)

// ttl is so long that no grant ends by itself before a Trial has found it.
const ttl = time.Minute

// Work is what a caller does while it holds its lock.
type Work func(lock string, held *client.Held)

// Burst is a number of callers. Each calls client.Hold once, and releases what it gets.
type Burst struct{ callers []caller }

type caller struct {
	lock            string
	after, deadline time.Duration
}

// Draw makes a burst of a few dozen or a few hundred callers, who all arrive within one round trip
// of a call. They want free locks, one hot lock, or both. The names of the locks begin with name.
func Draw(dice *rand.Rand, name string, roundTrip time.Duration) *Burst {
	b := &Burst{callers: make([]caller, 20+dice.IntN(40))}
	if dice.IntN(2) == 0 {
		b.callers = make([]caller, 150+dice.IntN(200))
	}
	upTo := func(d time.Duration) time.Duration { return 1 + time.Duration(dice.Int64N(int64(d))) }
	hotHalves, spread := dice.IntN(3), upTo(roundTrip)
	for i := range b.callers {
		c := caller{lock: fmt.Sprint(name, "/", i), after: upTo(spread), deadline: upTo(3 * roundTrip)}
		if dice.IntN(2) < hotHalves {
			c.lock = name + "/hot"
		}
		if dice.IntN(3) == 0 { // some outlast a wait behind the others
			c.deadline = upTo(30 * roundTrip)
		}
		b.callers[i] = c
	}
	return b
}

// Run returns when all callers have ended, and says how many got no lock.
func (b *Burst) Run(ctx context.Context, c client.RaftLockClient, work Work) (gaveUp int) {
	var callers sync.WaitGroup
	var failed atomic.Int64
	for _, caller := range b.callers {
		callers.Go(func() {
			time.Sleep(caller.after)
			limited, cancel := context.WithTimeout(ctx, caller.deadline)
			defer cancel()
			held, err := client.Hold(limited, c, caller.lock, client.WithTTL(ttl))
			if err != nil {
				failed.Add(1)
				return
			}
			work(caller.lock, held)
			_ = held.Release(ctx) // a Trial finds a release that has failed for good
		})
	}
	callers.Wait()
	return int(failed.Load())
}
