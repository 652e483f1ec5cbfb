package admission

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

const fleetSize, fleetDeadline = 64, 500 * time.Millisecond

// compute occupies the cluster's only processor, after all who came before.
func (c *cluster) compute(d time.Duration) {
	c.mu.Lock()
	wait := max(0, time.Until(c.busy)) + d
	c.busy = time.Now().Add(wait)
	c.mu.Unlock()
	time.Sleep(wait)
}

// serve is the member's side of a remote call. Half of its cost comes before the member's gate.
func (c *cluster) serve(within time.Duration) *failure.Failure {
	c.compute(c.cost / 2)
	ctx := callctx.WithRelay(context.Background(), remoteCaller(within))
	place, f := c.enter(ctx)
	if f == nil {
		c.compute(c.cost / 2)
		place.Leave(ctx, nil)
	}
	return f
}

// callThrough makes a call through a client's gate, and withdraws it if its answer is late.
func (c *cluster) callThrough(gate *Gate) (granted bool) {
	ctx, cancel := context.WithTimeout(context.Background(), fleetDeadline)
	defer cancel()
	place, f := gate.Enter(ctx, time.Hour, nil, nil)
	if f != nil {
		return false
	}
	answer := make(chan *failure.Failure, 1)
	go func() { answer <- c.serve(fleetDeadline - place.Waited) }()
	select {
	case f = <-answer:
		gate.Hear(Feedback{Clients: fleetSize, Overloaded: c.gate.HasStandingQueue()})
		place.Leave(ctx, f)
		return f == nil
	case <-ctx.Done():
		done := gate.Withdrawing()
		place.Leave(ctx, failure.TimedOut)
		c.compute(c.cost / 2)
		done(true)
		<-answer
		return false
	}
}

func TestFleetKeepsTheRateOfAnOverloadedCluster(t *testing.T) {
	testsize.FullOnly(t)
	const rate, length = 1000, 8 * time.Second
	for name, earlierCalls := range map[string]int{"connected before": firstAnswers, "new": 0} {
		synctest.Test(t, func(t *testing.T) {
			c, random := newCluster(rate, 0), rand.New(rand.NewPCG(1, 2))
			var gates []*Gate
			for i := range fleetSize {
				gates = append(gates, NewGate(clock.Clock{}, func() {}))
				for range earlierCalls {
					c.callThrough(gates[i])
				}
			}
			var calls sync.WaitGroup
			var granted atomic.Int64
			if earlierCalls == 0 {
				go c.compute(fleetDeadline) // the handshakes
			}
			for begun := time.Now(); time.Since(begun) < length; time.Sleep(time.Second / (3 * rate)) {
				gate, counts := gates[random.IntN(fleetSize)], time.Since(begun) > length/2
				calls.Go(func() {
					if c.callThrough(gate) && counts {
						granted.Add(1)
					}
				})
			}
			calls.Wait()
			got := float64(granted.Load()) / (length / 2).Seconds()
			if got < rate*2/3 {
				t.Errorf("%s: %.0f grants a second, of %d", name, got, rate)
			}
		})
	}
}
