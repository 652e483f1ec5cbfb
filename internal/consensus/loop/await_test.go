package loop

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// The first attempt may have changed the members. The caller must hear that, also if
// its context ends in the pause after a later attempt that was not proposed.
func TestChangeStaysUnknownWhenCancelledInAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		life := lifetime.New(clock.Clock{}, slog.New(slog.DiscardHandler))
		l := New(Config{Life: life, Tick: time.Second, RequestTimeout: time.Minute})
		close(l.running)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			for _, f := range []*failure.Failure{failure.LeaderLost, failure.NotProposed} {
				<-l.inbox.wake
				in, _ := l.inbox.take(arrivals{})
				in.calls[0].Abort(f)
			}
			synctest.Wait()
		}()
		f, err := l.ChangeMembers(ctx, &membership.Request{Transfer: "n2"})
		if err == nil || f.Outcome != failure.OutcomeUnknown {
			t.Errorf("outcome %q, error %v", f.Outcome, err)
		}
	})
}

// A call that has waited for the first start reaches the replica with the rest of its time.
func TestWaitForTheFirstStartIsSpent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		life := lifetime.New(clock.Clock{}, slog.New(slog.DiscardHandler))
		l := New(Config{Life: life, Tick: time.Second, RequestTimeout: 3 * time.Second})
		time.AfterFunc(2*time.Second, func() {
			close(l.running)
			<-l.inbox.wake
			in, _ := l.inbox.take(arrivals{})
			in.calls[0].Abort(failure.NoLeader)
		})
		c := l.NewCall(l.Patience())
		if _, err := l.Await(t.Context(), c); err != nil || c.Spent != 2*time.Second || c.Patience != time.Second {
			t.Errorf("spent %v, patience %v, error %v", c.Spent, c.Patience, err)
		}
	})
}

// Health and status calls look at the replica. Their callers, too, give up and try again while the loop is blocked.
func TestLooksThatWereGivenUpDoNotPileUp(t *testing.T) {
	l := New(Config{Life: lifetime.New(clock.Clock{}, slog.New(slog.DiscardHandler))})
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	const wanted = 100
	done := 0
	for range wanted {
		l.Do(func(*replica.Replica) { done++ })
		for range manyCalls {
			_ = l.FinishTurn(ended)
		}
	}
	in, _ := l.inbox.take(arrivals{})
	if len(in.requests) > 4*manyCalls {
		t.Errorf("%d requests are kept, although only %d are wanted", len(in.requests), wanted)
	}
	if err := in.handIn(nil); err != nil || done != wanted {
		t.Errorf("%d of %d requests were done, %v", done, wanted, err)
	}
}

func TestCallsOfABurstWakeTheLoopAtItsEnd(t *testing.T) {
	in := newInbox(clock.Clock{})
	woken := func() bool {
		select {
		case <-in.wake:
			return true
		default:
			return false
		}
	}
	in.burst(1)
	in.burst(1)
	for range 2 {
		if in.call(new(replica.Call)); woken() {
			t.Error("a call wakes the loop during a burst")
		}
		if in.burst(-1); !woken() {
			t.Error("the end of a burst does not wake the loop")
		}
	}
	if in.call(new(replica.Call)); !woken() {
		t.Error("a call after the bursts does not wake the loop")
	}
}
