package mutex_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// These are the methods of certmagic's Locker and TryLocker.
var _ interface {
	Lock(ctx context.Context, name string) error
	TryLock(ctx context.Context, name string) (bool, error)
	Unlock(ctx context.Context, name string) error
} = (*mutex.Set)(nil)

func TestCallersQueueInTheirProcess(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		other, err := client.Hold(l.Context(), l.Client(), "a")
		l.must(err)
		var order []int
		var calls []<-chan error
		for i := range 5 {
			calls = append(calls, start(func() error {
				return p.Do(l.Context(), "a", func(context.Context, int64) error { order = append(order, i); return nil })
			}))
		}
		if n := l.look("a").WaiterCount; n != 1 || len(order) > 0 {
			l.Errorf("the cluster has %d waiters, and %v were inside", n, order)
		}
		l.must(other.Release(l.Context()))
		for _, done := range calls {
			l.must(<-done)
		}
		if !slices.Equal(order, []int{0, 1, 2, 3, 4}) {
			l.Errorf("the order is %v", order)
		}
	})
}

func TestWithoutKeepEachCallerGetsANewToken(t *testing.T) {
	bubble(t, func(l lab) {
		p := l.process()
		l.must(p.Lock(l.Context(), "a"))
		_, first, err := p.Holder("a")
		l.must(err)
		var second int64
		queued := start(func() error { second = l.use(p, "a"); return nil })
		l.must(p.Unlock(l.Context(), "a"))
		<-queued
		if third := l.use(p, "a"); first >= second || second >= third {
			l.Errorf("the tokens are %d, %d, %d", first, second, third)
		}
		if l.wantHeld("a", false); p.Names() != 0 {
			l.Errorf("%d names are remembered", p.Names())
		}
	})
}

func TestCallerThatGivesUpLeavesTheQueue(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		l.must(p.Lock(l.Context(), "a"))
		short, cancel := context.WithTimeout(l.Context(), time.Second)
		defer cancel()
		impatient, patient := start(func() error { return p.Lock(short, "a") }), start(func() error { return p.Lock(l.Context(), "a") })
		l.is("a wait in vain", <-impatient, client.ErrLockHeld, client.ErrTimeout, context.DeadlineExceeded)
		l.must(p.Unlock(l.Context(), "a"))
		l.must(<-patient)
		l.must(p.Unlock(l.Context(), "a"))
		l.is("an ended context", p.Lock(cancelled(), "a"), context.Canceled)
	})
}

func TestNameStaysClosedAfterALoss(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		l.must(p.Lock(l.Context(), "a"))
		work, _, err := p.Holder("a")
		l.must(err)
		next := start(func() error { return p.Lock(l.Context(), "a") })
		p.machine.Cut()
		l.plainDo("a")
		l.is("the holder's context", context.Cause(work), client.ErrLockLost)
		p.machine.Mend()
		time.Sleep(time.Minute)
		if got, _ := p.TryLock(l.Context(), "a"); got || len(next) > 0 {
			l.Fatal("another caller is inside before Unlock")
		}
		l.is("the late Unlock", p.Unlock(l.Context(), "a"), client.ErrLockLost)
		l.must(<-next)
		l.wantHeld("a", true)
		l.must(p.Unlock(l.Context(), "a"))
	}, mutex.WithTTL(time.Second))
}

func TestDoReportsALoss(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		failed := errors.New("failed")
		err := p.Do(l.Context(), "a", func(ctx context.Context, _ int64) error {
			p.machine.Cut()
			<-ctx.Done()
			p.machine.Mend()
			return failed
		})
		l.is("Do", err, failed, client.ErrLockLost)
	})
}

func TestUnlockReportsAForcedRelease(t *testing.T) {
	bubble(t, func(l lab) {
		p := l.process()
		l.must(p.Lock(l.Context(), "a"))
		info := l.look("a")
		_, err := l.Client().Release(l.Context(), &client.ReleaseRequest{LockID: "a", ClientID: info.OwnerID, Version: info.Version, Force: true})
		l.must(err)
		l.is("Unlock", p.Unlock(l.Context(), "a"), client.ErrLockLost)
	})
}

func TestUnlockOfWhatIsNotLocked(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		l.is("an unknown name", p.Unlock(l.Context(), "a"), mutex.ErrNotLocked)
		l.must(p.Lock(l.Context(), "a"))
		l.must(p.Unlock(l.Context(), "a"))
		l.is("a second Unlock", p.Unlock(l.Context(), "a"), mutex.ErrNotLocked)
		_, _, err := p.Holder("a")
		l.is("Holder", err, mutex.ErrNotLocked)
		l.must(p.Do(l.Context(), "a", func(ctx context.Context, _ int64) error {
			if _, _, err := p.Holder("a"); err == nil {
				return errors.New("a name under Do counts as locked")
			}
			l.is("a name under Do", p.Unlock(ctx, "a"), mutex.ErrNotLocked)
			return ctx.Err()
		}))
	})
}

func TestEachHolderHasItsOwnContext(t *testing.T) {
	type key struct{}
	eachKind(t, func(l lab, p process) {
		var first context.Context
		l.must(p.Do(context.WithValue(l.Context(), key{}, 1), "a", func(ctx context.Context, _ int64) error { first = ctx; return nil }))
		wait, cancel := context.WithCancel(l.Context())
		l.must(p.Lock(wait, "a"))
		cancel()
		second, token, err := p.Holder("a")
		l.must(err)
		if first.Value(key{}) != 1 || first.Err() == nil || second.Value(key{}) != nil || second.Err() != nil || token != l.look("a").Version {
			l.Errorf("the contexts have %v, %v and %v, %v", first.Value(key{}), first.Err(), second.Value(key{}), second.Err())
		}
		waiter := start(func() error { return client.Do(l.Context(), l.Client(), "a", nothing) })
		<-client.Wanted(second)
		l.must(p.Unlock(second, "a"))
		l.must(<-waiter)
	})
}

func TestTryLock(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		try := func(what string, want bool) {
			l.Helper()
			begun := time.Now()
			if got, err := p.TryLock(l.Context(), "a"); got != want || err != nil || time.Since(begun) > soon {
				l.Errorf("%s: got %v, %v after %v", what, got, err, time.Since(begun))
			}
		}
		other, err := client.Hold(l.Context(), l.Client(), "a")
		l.must(err)
		try("held elsewhere", false)
		l.must(other.Release(l.Context()))
		try("free", true)
		try("held here", false)
		l.must(p.Unlock(l.Context(), "a"))
		try("unlocked", true)
	})
}

func TestMaxHoldCountsForEachUse(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		for range 5 {
			l.must(p.Do(l.Context(), "a", func(ctx context.Context, _ int64) error {
				time.Sleep(900 * time.Millisecond)
				return ctx.Err()
			}))
		}
		l.must(p.Lock(l.Context(), "a"))
		work, token, _ := p.Holder("a")
		if waited := l.plainDo("a"); waited < 4*time.Second || waited > 4*time.Second+soon {
			l.Errorf("a holder that hangs blocks others for %v", waited)
		}
		l.is("the context", context.Cause(work), client.ErrMaxHold, client.ErrLockLost)
		l.is("Unlock", p.Unlock(l.Context(), "a"), client.ErrMaxHold, client.ErrLockLost)
		l.is("Do", p.Do(l.Context(), "a", func(ctx context.Context, got int64) error {
			<-ctx.Done()
			token = got
			return nil
		}), client.ErrMaxHold)
		if l.use(p, "a") <= token {
			l.Error("the grant of a use that was too long is passed on")
		}
	}, mutex.WithMaxHold(time.Second), mutex.WithTTL(3*time.Second))
}

func TestCloseReleasesAll(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		l.use(p, "idle")
		other, err := client.Hold(l.Context(), l.Client(), "elsewhere")
		l.must(err)
		defer other.Release(l.Context())
		calls := []<-chan error{
			start(func() error {
				return p.Do(l.Context(), "busy", func(ctx context.Context, _ int64) error {
					<-ctx.Done()
					time.Sleep(time.Second)
					l.wantHeld("busy", true)
					return context.Cause(ctx)
				})
			}),
			start(func() error { return p.Lock(l.Context(), "busy") }),
			start(func() error { return p.Lock(l.Context(), "elsewhere") }),
		}
		closed := start(func() error { return p.Close(l.Context()) })
		if l.look("idle").OwnerID != "" {
			l.must(p.machine.Close()) // otherwise it is renewed for ever
			l.Fatal("an idle grant stays")
		}
		l.must(<-closed)
		l.must(p.machine.Close()) // nothing may be left to do in the background
		for _, done := range calls {
			l.is("a call during Close", <-done, mutex.ErrClosed)
		}
		l.wantHeld("busy", false)
		l.is("a later call", p.Lock(l.Context(), "idle"), mutex.ErrClosed)
		if p.Names() != 0 {
			l.Errorf("%d names are remembered", p.Names())
		}
	})
}

func TestCloseDoesNotWaitForEver(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		l.must(p.Lock(l.Context(), "a"))
		short, cancel := context.WithTimeout(l.Context(), time.Second)
		defer cancel()
		l.is("Close", p.Close(short), context.DeadlineExceeded)
		l.wantHeld("a", true) // its work may go on
		l.must(p.Unlock(l.Context(), "a"))
		l.wantHeld("a", false)
		l.must(p.Close(l.Context()))
	})
}

func TestBadArguments(t *testing.T) {
	bubble(t, func(l lab) {
		for _, opt := range []mutex.Option{mutex.Keep(0), mutex.WithTurn(-1), mutex.WithTTL(0), mutex.WithMaxHold(0), mutex.WithWait(0), mutex.WithMetadata(map[string]string{"": "x"})} {
			l.is("an option", l.process(opt).Lock(l.Context(), "a"), client.ErrInvalidArgument)
		}
		p := l.process()
		l.is("no name", p.Lock(l.Context(), ""), client.ErrInvalidArgument)
		l.is("no function", p.Do(l.Context(), "a", nil), client.ErrInvalidArgument)
		l.is("no client", mutex.New(nil).Lock(l.Context(), "a"), client.ErrInvalidArgument)
		if p.Names() != 0 {
			l.Errorf("%d names are remembered", p.Names())
		}
	})
}

func TestCloseKeepsItsTimeLimitBehindAnUnlock(t *testing.T) {
	bubble(t, func(l lab) {
		p := l.process()
		l.must(p.Lock(l.Context(), "a"))
		p.machine.Cut()
		unlocked := start(func() error { return p.Unlock(l.Context(), "a") })
		begun := time.Now()
		l.must(p.Close(l.within(time.Second)))
		if took := time.Since(begun); took > 6*time.Second {
			l.Errorf("Close has taken %v", took)
		}
		p.machine.Mend()
		l.must(<-unlocked)
	})
}

func TestMemberThatClosesHandsOverTheLocksOfASet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.Deploy(t, 3)
		leaving, staying := d.Instances()[0], d.Instances()[1]
		set := mutex.New(struct{ client.RaftLockClient }{leaving.Client()}, mutex.Keep(time.Hour))
		defer set.Close(t.Context())
		if err := set.Do(t.Context(), "idle", nothing); err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		go set.Do(t.Context(), "working", lasting(time.Hour))
		go set.Do(ctx, "stopping", func(ctx context.Context, _ int64) error {
			<-ctx.Done()
			time.Sleep(time.Second)
			return nil
		})
		time.Sleep(time.Second)
		stop()
		d.Stop(leaving)
		for name, want := range map[string]error{"idle": nil, "stopping": nil, "working": client.ErrLockHeld} {
			if err := client.Do(t.Context(), staying.Client(), name, nothing, client.NoWait()); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", name, err, want)
			}
		}
	})
}

// askingContext is a user's context type that calls the Set.
type askingContext struct {
	context.Context
	set *mutex.Set
}

func (c askingContext) Done() <-chan struct{} {
	_, _, _ = c.set.Holder("a")
	return c.Context.Done()
}

func TestSetCancelsWorkOutsideItsMutex(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		do := func() error { return p.Do(askingContext{l.Context(), p.Set}, "a", lasting(time.Hour)) }
		l.is("at WithMaxHold", do(), client.ErrMaxHold)
		done := start(do)
		l.must(p.Close(l.Context()))
		l.is("at Close", <-done, context.Canceled)
	}, mutex.WithMaxHold(time.Second))
}

func TestSetLogsThroughEachKindOfClient(t *testing.T) {
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		set := mutex.New(locks, mutex.WithWait(2*time.Second))
		defer set.Close(t.Context())
		_ = client.Do(t.Context(), locks, "a", func(ctx context.Context, _ int64) error { return set.Do(ctx, "a", nothing) })
		wrappers.WantRecord(t, log, "lock=a", "not reentrant")
	})
}
