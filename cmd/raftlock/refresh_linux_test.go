package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// The answer to an acquire is late. Meanwhile somebody has forced the lock, and the first renewal
// is refused. The command must not start beside the next holder.
func TestRefusedFirstRenewalIsALoss(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	l := &locking{name: "a", ttl: time.Hour, try: true}
	w := newWitness(overtaken{f.client(), func() {
		owner, token := f.holder("a")
		if _, err := f.client().Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: owner, Version: token, Force: true}); err != nil {
			t.Fatal(err)
		}
		f.occupy("a")
	}}, l.ttl, "a")
	held, err := client.Hold(t.Context(), w, "a", l.options()...)
	if err == nil {
		_ = held.Release(t.Context())
		t.Fatalf("the command would start, and %s has the lock", f.owner("a"))
	}
	if err = l.notAcquired(t.Context(), w, err); report(t.Context(), err, "raftlock lock", true, io.Discard) != exitLost {
		t.Errorf("the error is %v", err)
	}
}

// overtaken is a client whose grants arrive when three quarters of their time are over.
type overtaken struct {
	client.Client
	meanwhile func()
}

func (o overtaken) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	res, err := o.Client.Acquire(ctx, req)
	if err == nil {
		res.Lock.ExpiresAt = res.Lock.ExpiresAt.Add(-req.TTL / 4 * 3)
		o.meanwhile()
	}
	return res, err
}

// A member that has lost its leader answers a renewal with no time left. The grant keeps its end.
func TestFirstRenewalDoesNotShortenAGrant(t *testing.T) {
	w := newWitness(endless{}, time.Hour, "a")
	w.reserve = 20 * time.Minute
	held, err := client.Hold(t.Context(), w, "a", client.WithTTL(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := held.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// endless is a client with late grants, whose renewals cannot tell the new end.
type endless struct{ late }

func (endless) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return &client.RenewResult{Renewed: true, Lock: &client.Lock{Version: 1, ExpiresAt: time.Now()}}, nil
}

// A grant comes late, and then the cluster is gone for a moment. The hold would renew only after
// the watchdog has ended the command. So the command must not start with that grant.
func TestCommandDoesNotStartWithAGrantThatIsRenewedTooLate(t *testing.T) {
	const ttl = 30 * time.Second
	for name, c := range map[string]struct {
		grace, left time.Duration
		outage      error // nil: renewals cannot tell the new end
	}{
		"a long --kill-after":      {ttl / 3, 15 * time.Second, client.ErrUnavailable},
		"the default --kill-after": {usualGrace, 8 * time.Second, client.ErrUnavailable},
		"answers without an end":   {ttl / 3, 15 * time.Second, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &locking{name: "a", ttl: ttl, grace: c.grace}
				locks := &unsteady{end: time.Now().Add(c.left), back: time.Now().Add(time.Second), outage: c.outage, gives: ttl}
				requireRenewedInTime(t, l, locks, locks.left)
			})
		})
	}
}

// Every renewal leaves little time. That must not put off the command for ever.
func TestSlowRenewalsDoNotPutOffTheCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, begun := &locking{name: "a", ttl: 30 * time.Second, grace: 10 * time.Second}, time.Now()
		held := holdFor(t, l, &unsteady{end: begun.Add(20 * time.Second), gives: 20 * time.Second})
		if took := time.Since(begun); took > l.ttl/3 {
			t.Errorf("the command starts after %v", took)
		}
		_ = held.Release(t.Context())
	})
}

// requireRenewedInTime holds the lock for one TTL. left must stay above what the watchdog needs.
func requireRenewedInTime(t *testing.T, l *locking, locks client.Client, left func() time.Duration) {
	t.Helper()
	held := holdFor(t, l, locks)
	for range 300 {
		time.Sleep(l.ttl / 300)
		if left := left(); left < margin(l.ttl)+l.guard()+l.grace {
			t.Errorf("the watchdog ends the command with %v left, although the cluster answers", left)
			break
		}
	}
	_ = held.Release(t.Context())
}

// holdFor takes the lock as raftlock lock does.
func holdFor(t *testing.T, l *locking, locks client.Client) (held *client.Held) {
	t.Helper()
	s := &invocation{cmd: lockCommand(), witness: newWitness(locks, l.ttl, l.name)}
	s.cmd.SetContext(t.Context())
	err := l.acquire(s, func(ctx context.Context) (err error) {
		held, err = client.Hold(ctx, s.witness, l.name, l.options()...)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return held
}

// unsteady is a client whose renewals work only from the time back on.
type unsteady struct {
	late
	back   time.Time
	outage error
	gives  time.Duration // what a renewal leaves

	mu  sync.Mutex
	end time.Time
}

func (u *unsteady) left() time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	return time.Until(u.end)
}

func (u *unsteady) Acquire(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
	return &client.AcquireResult{Acquired: true, Lock: &client.Lock{Version: 1, ExpiresAt: time.Now().Add(u.left())}}, nil
}

func (u *unsteady) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	if time.Now().Before(u.back) {
		return &client.RenewResult{Renewed: u.outage == nil, Lock: &client.Lock{Version: 1, ExpiresAt: time.Now()}}, u.outage
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.end = time.Now().Add(u.gives)
	return &client.RenewResult{Renewed: true, Lock: &client.Lock{Version: 1, ExpiresAt: u.end}}, nil
}

// A renewal succeeds, but leaves little time: it has waited for a leader, or cannot tell the new
// end. The hold would renew again only after the watchdog has ended the command.
func TestRenewalThatLeavesLittleTimeIsRepeated(t *testing.T) {
	const ttl = 30 * time.Second
	for name, c := range map[string]struct {
		left, took time.Duration // of the grant, and of the first renewal
		endless    time.Duration // for so long, renewals cannot tell the new end
	}{
		"a grant whose end is unknown": {took: ttl / 2},
		"a grant that is nearly over":  {left: ttl / 100, took: ttl / 2},
		"while the command runs":       {left: ttl, endless: ttl/3 + ttl/4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &locking{name: "a", ttl: ttl, grace: ttl / 3}
				locks := &slowAtFirst{took: c.took}
				locks.end, locks.back, locks.gives = time.Now().Add(c.left), time.Now().Add(c.endless), ttl
				requireRenewedInTime(t, l, locks, locks.left)
			})
		})
	}
}

// A grant whose release has failed must expire.
func TestNoRenewalFollowsARelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &locking{name: "a", ttl: 30 * time.Second, grace: usualGrace}
		locks := &unsteady{end: time.Now().Add(l.ttl), gives: l.ttl} // a release changes nothing here
		_ = holdFor(t, l, locks).Release(t.Context())
		time.Sleep(l.ttl)
		if left := locks.left(); left > 0 {
			t.Errorf("the grant has %v left", left)
		}
	})
}

// slowAtFirst is a client that is late with the answer to the first renewal that can wait for it.
type slowAtFirst struct {
	unsteady
	took time.Duration
	done atomic.Bool
}

func (s *slowAtFirst) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < s.took && !s.done.Load() {
		return nil, client.ErrTimeout
	}
	res, err := s.unsteady.Renew(ctx, req)
	if !s.done.Swap(true) {
		<-time.After(s.took)
	}
	return res, err
}

// The hold expires after the command has ended, and then the cluster is back. Its answer to
// the release counts: it may tell that the lock was taken away.
func TestReleaseOfAnExpiredHoldIsHeard(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	for name, c := range map[string]struct {
		answer error
		code   int
		warns  bool
	}{
		"released":    {nil, exitDone, false},
		"taken away":  {client.ErrNotLockOwner, exitLost, false},
		"not reached": {client.ErrUnavailable, exitDone, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				l := &locking{name: "a", ttl: testsize.Raced(5*time.Minute, time.Hour), log: &log}
				locks := &backAtTheRelease{answer: c.answer}
				locks.end, locks.back, locks.outage = time.Now().Add(l.ttl), time.Now().Add(2*l.ttl), client.ErrUnavailable
				w := newWitness(locks, l.ttl, l.name)
				w.reserve = l.ttl / 3
				held, err := client.Hold(t.Context(), w, l.name, l.options()...)
				if err != nil {
					t.Fatal(err)
				}
				<-held.Done()
				code := report(t.Context(), l.release(w, held, true), "raftlock lock", true, io.Discard)
				if code != c.code || (log.Len() > 0) != c.warns {
					t.Errorf("exit code %d, want %d; it says %q", code, c.code, &log)
				}
			})
		})
	}
}

// backAtTheRelease is an unsteady client with a given answer to a release.
type backAtTheRelease struct {
	unsteady
	answer error
}

func (b *backAtTheRelease) Release(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return &client.ReleaseResult{Released: b.answer == nil}, b.answer
}

// One lock of a set was taken away while the command ran. The failed release of another lock
// must not hide that.
func TestRefusedReleaseOfASetIsHeard(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	for _, taken := range []string{"a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			l := &locking{name: "a", and: []string{"b"}, ttl: 5 * time.Minute, log: io.Discard}
			w := newWitness(halfHeard{taken: taken}, l.ttl, l.names()...)
			held, err := client.Hold(t.Context(), w, l.name, l.options()...)
			if err != nil {
				t.Fatal(err)
			}
			if code := report(t.Context(), l.release(w, held, true), "raftlock lock", true, io.Discard); code != exitLost {
				t.Errorf("the lock %s was taken away, and the exit code is %d", taken, code)
			}
			time.Sleep(2 * l.ttl) // for the hold's own release
		})
	}
}

// halfHeard is a client that refuses the release of one lock, and has no answer to the others.
type halfHeard struct {
	late
	taken string
}

func (h halfHeard) Release(_ context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if req.LockID == h.taken {
		return nil, client.ErrNotLockOwner
	}
	return nil, client.ErrUnavailable
}

// The cluster refuses the release of one lock at once. The release of another gets no answer
// until the TTL is over. The refusal has come before the end, so it shows a loss.
func TestRefusedReleaseCountsWhenItComes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &locking{name: "a", and: []string{"b"}, ttl: time.Hour, log: io.Discard}
		locks := &halfLate{halfHeard: halfHeard{taken: "b"}}
		w := newWitness(locks, l.ttl, l.names()...)
		locks.expire = func() { // the clock of the witness is not virtual
			w.mu.Lock()
			defer w.mu.Unlock()
			w.locks["a"], w.locks["b"] = 1, 1
		}
		held, err := client.Hold(t.Context(), w, l.name, l.options()...)
		if err != nil {
			t.Fatal(err)
		}
		if code := report(t.Context(), l.release(w, held, true), "raftlock lock", true, io.Discard); code != exitLost {
			t.Errorf("the exit code is %d", code)
		}
	})
}

// halfLate is a halfHeard client whose locks expire while a release waits for its answer.
type halfLate struct {
	halfHeard
	expire func()
}

func (h *halfLate) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if req.LockID != h.taken {
		<-ctx.Done()
		h.expire()
	}
	return h.halfHeard.Release(ctx, req)
}

// A release has freed one lock of a set, but its answer was lost. The hold repeats it while
// the release of the other lock is still on its way. That refusal shows no loss.
func TestRefusedRepeatOfAReleaseIsNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l := &locking{name: "a", and: []string{"b"}, ttl: time.Hour, log: &log}
		w := newWitness(&answerLost{delay: func() { time.Sleep(time.Second) }}, l.ttl, l.names()...)
		held, err := client.Hold(t.Context(), w, l.name, l.options()...)
		if err != nil {
			t.Fatal(err)
		}
		if code := report(t.Context(), l.release(w, held, true), "raftlock lock", true, &log); code != exitDone || log.Len() > 0 {
			t.Errorf("exit code %d: %s", code, &log)
		}
	})
}

// answerLost is a client that loses the answer to the first release of a, and is slow to release b.
type answerLost struct {
	late
	delay    func()
	released atomic.Bool
}

func (a *answerLost) Release(_ context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	switch {
	case req.LockID == "b":
		a.delay()
		return &client.ReleaseResult{Released: true}, nil
	case a.released.Swap(true):
		return nil, client.ErrLockNotFound
	}
	return nil, errors.Join(client.ErrUnavailable, client.ErrOutcomeUnknown)
}
