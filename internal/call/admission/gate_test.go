package admission

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/pb"
)

// cluster serves calls in their order, at a fixed rate. It also does the work of those who have left.
type cluster struct {
	gate      *Gate
	cost      time.Duration // of one call
	roundTrip time.Duration

	sent, granted, shed atomic.Int64

	mu   sync.Mutex
	busy time.Time // until then
}

func newCluster(perSecond int, roundTrip time.Duration) *cluster {
	c := &cluster{cost: time.Second / time.Duration(perSecond), roundTrip: roundTrip}
	c.gate = NewGate(clock.Clock{}, func() { c.shed.Add(1) })
	return c
}

func (c *cluster) enter(ctx context.Context) (*Place, *failure.Failure) {
	return c.gate.Enter(ctx, time.Hour, nil, nil)
}

func (c *cluster) acquire(ctx context.Context) *failure.Failure {
	place, f := c.enter(ctx)
	if f != nil {
		return f
	}
	c.sent.Add(1)
	c.mu.Lock()
	wait := max(0, time.Until(c.busy)) + c.cost
	c.busy = time.Now().Add(wait)
	c.mu.Unlock()
	answered := time.Now().Add(wait + c.roundTrip)
	if (clock.Clock{}).Sleep(ctx, wait+c.roundTrip) {
		c.granted.Add(1)
	} else {
		f = failure.EndedBy(ctx.Err(), failure.OutcomeUnknown)
	}
	place.Leave(ctx, f)
	if f != nil {
		done := c.gate.Withdrawing()
		time.AfterFunc(max(time.Until(answered), 0)+c.roundTrip, func() { done(true) })
	}
	return f
}

// limiter bounds one call.
type limiter func(context.Context) (context.Context, context.CancelFunc)

func deadline(d time.Duration) limiter {
	return func(ctx context.Context) (context.Context, context.CancelFunc) { return context.WithTimeout(ctx, d) }
}

// hangUp is a deadline that the gate cannot see, as that of an HTTP client.
func hangUp(d time.Duration) limiter {
	return func(ctx context.Context) (context.Context, context.CancelFunc) {
		ctx, cancel := context.WithCancel(ctx)
		timer := time.AfterFunc(d, cancel)
		return ctx, func() {
			timer.Stop()
			cancel()
		}
	}
}

// load has callers call again and again. It returns the grants a second.
func (c *cluster) load(callers int, limit limiter, d time.Duration) int {
	before, end := c.granted.Load(), time.Now().Add(d)
	var all sync.WaitGroup
	defer all.Wait()
	for i := range callers {
		all.Go(func() {
			for time.Sleep(time.Duration(i) * 100 * time.Microsecond); time.Now().Before(end); {
				ctx, cancel := limit(context.Background())
				c.acquire(ctx)
				cancel()
			}
		})
	}
	time.Sleep(d)
	return int(float64(c.granted.Load()-before) / d.Seconds())
}

// fill takes all places, after one answer.
func (c *cluster) fill(t *testing.T) (places []*Place) {
	c.acquire(t.Context())
	for range firstLimit {
		p, _ := c.enter(t.Context())
		places = append(places, p)
	}
	return places
}

func TestOverloadedClusterKeepsItsRate(t *testing.T) {
	const rate = 1000
	for name, limit := range map[string]limiter{
		"deadline":       deadline(500 * time.Millisecond),
		"short deadline": deadline(100 * time.Millisecond),
		"hang-up":        hangUp(500 * time.Millisecond),
		"long deadline":  deadline(20 * time.Second),
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(rate, 2*time.Millisecond)
			if got := c.load(1000, limit, 4*time.Second); got < rate*2/3 {
				t.Errorf("%s: %d grants a second, of %d that the cluster manages", name, got, rate)
			}
		})
	}
}

func TestDistantClusterGetsAPlaceForEachWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers, roundTrip = 3000, 300 * time.Millisecond
		c := newCluster(100_000, roundTrip)
		c.load(workers, deadline(time.Minute), 3*roundTrip)
		want := int(workers / roundTrip.Seconds() * 0.85)
		if got := c.load(workers, deadline(time.Minute), 10*roundTrip); got < want {
			t.Errorf("%d grants a second, want %d", got, want)
		}
	})
}

func TestLimitFollowsALeaderThatMovesAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers, roundTrip = 500, 200 * time.Millisecond
		c := newCluster(100_000, time.Millisecond)
		c.load(1, deadline(time.Minute), 100*time.Millisecond)
		c.roundTrip = roundTrip
		c.load(workers, deadline(time.Minute), 15*roundTrip)
		want := int(workers / roundTrip.Seconds() * 0.85)
		if got := c.load(workers, deadline(time.Minute), 10*roundTrip); got < want {
			t.Errorf("%d grants a second, want %d", got, want)
		}
	})
}

func TestCallersWhoCannotBeServedInTimeAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 1000
		c := newCluster(rate, 10*time.Millisecond)
		c.load(50, deadline(2*time.Millisecond), 500*time.Millisecond)
		before := c.sent.Load()
		c.load(50, deadline(2*time.Millisecond), 500*time.Millisecond)
		if sent := c.sent.Load() - before; sent > rate/2+lowLimit {
			t.Errorf("%d calls were sent in vain", sent)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if f := c.acquire(ctx); f != nil {
			t.Errorf("a patient caller gets %+v", f)
		}
	})
}

func (c *cluster) limit() float64 {
	c.gate.mu.Lock()
	defer c.gate.mu.Unlock()
	return c.gate.mu.limit.size
}

var hasty = map[string]limiter{"short deadline": deadline(50 * time.Millisecond), "cancellation": hangUp(500 * time.Millisecond)}

func TestHastyCallersDoNotLowerTheLimit(t *testing.T) {
	for name, limit := range hasty {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(100_000, 60*time.Millisecond)
			c.acquire(t.Context())
			ctx, cancel := limit(t.Context())
			defer cancel()
			p, _ := c.enter(ctx)
			<-ctx.Done()
			p.Leave(ctx, failure.EndedBy(ctx.Err(), failure.OutcomeUnknown))
			if got := c.limit(); got != firstLimit {
				t.Errorf("%s: the limit is %v", name, got)
			}
		})
	}
}

func TestHastyCallersDoNotReorderWaiters(t *testing.T) {
	for name, limit := range hasty {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(100_000, 60*time.Millisecond)
			order := c.orderOf(t, func() {
				brief, stop := limit(t.Context())
				defer stop()
				c.enter(brief)
			})
			if !slices.IsSorted(order) {
				t.Errorf("%s: the order is %v", name, order)
			}
		})
	}
}

func TestMissesLowerTheLimitUntilItIsCalm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		c.acquire(t.Context())
		for range 2 * lowLimit {
			p, _ := c.enter(t.Context())
			time.Sleep(100 * time.Millisecond)
			p.Leave(t.Context(), failure.TimedOut)
		}
		if got := c.limit(); got != minLimit {
			t.Errorf("after the misses, the limit is %v", got)
		}
		time.Sleep(calmAfter)
		c.enter(t.Context())
		if got := c.limit(); got != firstLimit {
			t.Errorf("without a further answer, the limit stays at %v", got)
		}
	})
}

func TestOverloadedMemberLowersTheLimitToTheClientsShare(t *testing.T) {
	for clients, want := range map[uint32]float64{0: minLimit, 1: lowLimit, 128: 2, 1000: 1} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(1000, 0)
			c.gate.Hear(Feedback{Clients: clients, Overloaded: true})
			c.acquire(t.Context())
			if got := c.limit(); got != want {
				t.Errorf("%d clients: the limit is %v, want %v", clients, got, want)
			}
		})
	}
}

func TestSlowAnswersAloneDoNotApplyTheShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		c.gate.Hear(Feedback{Clients: 256})
		c.acquire(t.Context())
		c.roundTrip = 200 * time.Millisecond
		if c.acquire(t.Context()); c.limit() < lowLimit {
			t.Errorf("the limit is %v", c.limit())
		}
	})
}

func TestClientThatGetsNoAnswerLowersItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, time.Second)
		if c.load(30, deadline(time.Second/2), time.Second/4); c.limit() > minLimit {
			t.Errorf("the limit is %v", c.limit())
		}
		c.roundTrip = time.Millisecond
		time.Sleep(withdrawalCounts)
		if got := c.load(30, deadline(time.Second/2), time.Second/4); got < 900 {
			t.Errorf("afterwards, there are %d grants a second", got)
		}
	})
}

func TestClientOfAFleetHoldsCallsBackOnlyWhileAnswersAreOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		c.gate.Hear(Feedback{Clients: 256})
		c.acquire(t.Context())
		time.Sleep(time.Minute)
		for range 100 {
			if _, f := c.gate.Enter(t.Context(), time.Nanosecond, nil, nil); f != nil {
				t.Fatalf("an idle cluster refuses a burst: %+v", f)
			}
		}
		time.Sleep(2 * slack)
		if _, f := c.gate.Enter(t.Context(), time.Nanosecond, nil, nil); f == nil {
			t.Error("one more call is sent")
		}
	})
}

func TestOnlyALastingQueueIsStanding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		places := c.fill(t)
		for range 3 {
			go c.enter(t.Context())
		}
		synctest.Wait()
		for i, want := range []bool{false, true, false} {
			places[i].Skip()
			if got := c.gate.HasStandingQueue(); got != want {
				t.Errorf("after %d free places: %v", i+1, got)
			}
			time.Sleep(2 * slack)
		}
	})
}

func TestPatientCallerIsNotStarved(t *testing.T) {
	for name, limit := range map[string]limiter{"deadline": deadline(200 * time.Millisecond), "hang-up": hangUp(200 * time.Millisecond)} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(1000, 2*time.Millisecond)
			var others sync.WaitGroup
			defer others.Wait()
			others.Go(func() { c.load(800, limit, 3*time.Second) })
			time.Sleep(2 * time.Second)
			begun := time.Now()
			if f := c.acquire(t.Context()); f != nil || time.Since(begun) > time.Second/2 {
				t.Errorf("%s: %+v after %v", name, f, time.Since(begun))
			}
		})
	}
}

// orderOf queues callers at a full gate, calls meanwhile, and returns the order in which they pass.
func (c *cluster) orderOf(t *testing.T, meanwhile func()) (order []int) {
	places, admitted := c.fill(t), make(chan int, 20)
	for i := range cap(admitted) {
		go func() {
			c.enter(t.Context())
			admitted <- i
		}()
		synctest.Wait()
	}
	meanwhile()
	for _, p := range places[:cap(admitted)] {
		p.Skip()
		order = append(order, <-admitted)
	}
	return order
}

func TestPatientCallersKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if order := newCluster(1000, 0).orderOf(t, func() {}); !slices.IsSorted(order) {
			t.Errorf("the order is %v", order)
		}
	})
}

func TestOnlyAClusterThatAnswersIsCalledOverloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		c.fill(t)
		for _, want := range []bool{true, false} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, f := c.enter(ctx)
			cancel()
			if f.IsShed() != want || f.Outcome != failure.OutcomeNotProposed || f.Code != pb.ErrorCode_TIMEOUT || !errors.Is(f.Cause, context.DeadlineExceeded) {
				t.Errorf("%+v; want it to be shed: %v", f, want)
			}
		}
		if shed := c.shed.Load(); shed != 1 {
			t.Errorf("%d calls were counted, want 1", shed)
		}
	})
}

type remoteCaller time.Duration

func (remoteCaller) Queued()                 {}
func (r remoteCaller) Within() time.Duration { return time.Duration(r) }

func TestRemoteCallerIsRefusedBeforeItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		c.fill(t)
		begun := time.Now()
		if _, f := c.enter(callctx.WithRelay(t.Context(), remoteCaller(400*time.Millisecond))); !f.IsShed() || time.Since(begun) != 300*time.Millisecond {
			t.Errorf("%+v after %v", f, time.Since(begun))
		}
	})
}

func TestPatienceAndCloseEndAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		c.fill(t)
		closed := make(chan struct{})
		time.AfterFunc(3*time.Second/2, func() { close(closed) })
		if _, f := c.gate.Enter(t.Context(), time.Second, closed, failure.ClientClosed); f.Code != pb.ErrorCode_TIMEOUT {
			t.Errorf("at the end of its patience: %+v", f)
		}
		if _, f := c.gate.Enter(t.Context(), time.Hour, closed, failure.ClientClosed); f != failure.ClientClosed {
			t.Errorf("at Close: %+v", f)
		}
	})
}

func TestEveryPlaceComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, time.Millisecond)
		c.load(1500, deadline(20*time.Millisecond), 200*time.Millisecond)
		p, _ := c.enter(t.Context())
		p.Queued()
		p.Leave(t.Context(), nil)
		time.Sleep(time.Minute)
		c.gate.mu.Lock()
		defer c.gate.mu.Unlock()
		if c.gate.mu.taken != 0 || c.gate.mu.waiting.len() != 0 {
			t.Errorf("%d places are taken, and %d callers wait", c.gate.mu.taken, c.gate.mu.waiting.len())
		}
	})
}

func TestCallerWithoutTimeForAnAnswerIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		places := c.fill(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		time.AfterFunc(time.Second-slack/2, places[0].Skip)
		if _, f := c.enter(ctx); !f.IsShed() {
			t.Errorf("the call has ended with %+v", f)
		}
		if _, f := c.gate.Enter(t.Context(), time.Nanosecond, nil, nil); f != nil {
			t.Errorf("the free place is lost: %+v", f)
		}
	})
}

func TestStuckWithdrawalsKeepTheirPlacesOnlyForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, begun := newCluster(1000, 0), time.Now()
		for range firstLimit {
			c.gate.Withdrawing()
		}
		if _, f := c.enter(t.Context()); f != nil || time.Since(begun) != withdrawalCounts {
			t.Errorf("%+v after %v", f, time.Since(begun))
		}
	})
}

func TestOutageKeepsNobodyAtTheGateForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		c.fill(t)
		begun := time.Now()
		if _, f := c.enter(t.Context()); f != nil || time.Since(begun) != outageAfter {
			t.Errorf("%+v after %v", f, time.Since(begun))
		}
	})
}

func TestRefusalsRestoreTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		for _, f := range []*failure.Failure{failure.TimedOut, {Code: pb.ErrorCode_LOCK_HELD, Final: true}} {
			for range 40 {
				p, _ := c.enter(t.Context())
				time.Sleep(100 * time.Millisecond)
				p.Leave(t.Context(), f)
			}
		}
		for i := range firstLimit / 2 {
			if _, f := c.gate.Enter(t.Context(), time.Nanosecond, nil, nil); f != nil {
				t.Fatalf("there are only %d places", i)
			}
		}
	})
}

func TestOldestCallerGetsAShareOfThePlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(1000, 0)
		places := c.fill(t)
		var admitted atomic.Bool
		go func() {
			_, f := c.enter(t.Context())
			admitted.Store(f == nil)
		}()
		c.gate.Enter(t.Context(), 2*slack, nil, nil) // it gives up, so the newest go first
		for _, p := range places[:oldestEvery] {
			go c.enter(t.Context())
			synctest.Wait()
			p.Skip()
		}
		if synctest.Wait(); !admitted.Load() {
			t.Error("all places went to newer callers")
		}
	})
}
