package lockrun

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/testcluster"
)

// A grant that was confirmed by a renewal lasts as that says: what the machine
// slept while it waited is not known from the grant.
func TestWitnessTakesTheConfirmedEnd(t *testing.T) {
	w := newWitness(slept{}, time.Minute, "a")
	if _, err := w.Acquire(t.Context(), &client.AcquireRequest{LockID: "a"}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Renew(t.Context(), &client.RenewRequest{LockID: "a"}); err != nil {
		t.Fatal(err)
	}
	if left := w.first().Sub(supervise.Now()); left < 30*time.Second {
		t.Errorf("%v are left", left)
	}
}

// slept is a client whose grant seems to be over, and is not.
type slept struct{ client.Client }

func (slept) Acquire(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
	return &client.AcquireResult{Acquired: true, Lock: &client.Lock{ExpiresAt: time.Now().Add(-time.Hour)}}, nil
}

func (slept) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return &client.RenewResult{Renewed: true, Lock: &client.Lock{ExpiresAt: time.Now().Add(time.Minute)}}, nil
}

// A waiter hears of its grant late. The watchdog must not end the command before the first renewal is due.
func TestLateGrantIsRenewedAtOnce(t *testing.T) {
	w := newWitness(late{}, time.Hour, "a")
	w.reserve = 20 * time.Minute
	held, err := client.Hold(t.Context(), w, "a", client.WithTTL(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if left := w.first().Sub(supervise.Now()); left < 50*time.Minute {
		t.Errorf("the command starts with %v left", left)
	}
	if err := held.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// late is a client whose grants arrive when half of their time is over.
type late struct{ granting }

func (late) Acquire(_ context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return &client.AcquireResult{Acquired: true, Lock: &client.Lock{Version: 1, ExpiresAt: time.Now().Add(req.TTL / 2)}}, nil
}

func (late) Release(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return &client.ReleaseResult{Released: true}, nil
}

// A signal ends the wait while a late grant is renewed. Then raftlock closes its client, and exits.
func TestSignalDuringTheFirstRenewalFreesTheLock(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	cfg := client.DefaultClientConfig()
	cfg.Endpoints = []string{m.ClientAddr()}
	locks, err := client.Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w := newWitness(leaving{locks, cancel}, time.Hour, "a")
	w.reserve = 45 * time.Minute // so every grant counts as late
	if _, err := client.Hold(ctx, w, "a", client.WithTTL(time.Hour)); !errors.Is(err, context.Canceled) {
		t.Errorf("Hold returns %v", err)
	}
	if err := locks.Close(); err != nil {
		t.Error(err)
	}
	eventually(t, "the lock is free", func() bool { return lockInfo(t, m, "a").OwnerID == "" })
}

// leaving is a client whose renewal meets a signal, and that is closed before a release begins.
type leaving struct {
	client.Client
	signal func()
}

func (l leaving) Renew(ctx context.Context, _ *client.RenewRequest) (*client.RenewResult, error) {
	l.signal()
	return nil, ctx.Err()
}

func (leaving) Release(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return nil, client.ErrClientClosed
}

// granting grants and renews whatever it is asked for.
type granting struct{ client.Client }

func (granting) Renew(_ context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return &client.RenewResult{Renewed: true, Lock: &client.Lock{ExpiresAt: time.Now().Add(req.NewTTL)}}, nil
}

func TestWitnessTakesTheLockThatEndsFirst(t *testing.T) {
	w := newWitness(granting{}, time.Minute, "a", "b")
	for _, step := range []struct {
		lock      string
		ttl, want time.Duration
	}{{"a", 3 * time.Hour, 0}, {"b", time.Hour, time.Hour}, {"a", 5 * time.Hour, time.Hour}, {"b", 9 * time.Hour, 5 * time.Hour}} {
		if _, err := w.Renew(t.Context(), &client.RenewRequest{LockID: step.lock, NewTTL: step.ttl}); err != nil {
			t.Fatal(err)
		}
		for _, end := range []supervise.Instant{<-w.ends, w.first()} {
			if left := max(0, end.Sub(supervise.Now())).Round(time.Hour); left != step.want {
				t.Errorf("after %s for %v, %v are left, want %v", step.lock, step.ttl, left, step.want)
			}
		}
	}
}

// unknowing is a client whose cluster knows no lock.
type unknowing struct{ client.Client }

func (unknowing) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return nil, client.ErrLockNotFound
}

// Once checks its period with a renewal of NAME:done that always fails.
func TestWitnessBlamesOnlyItsOwnLocks(t *testing.T) {
	w := newWitness(unknowing{}, time.Minute, "job")
	for _, lock := range []string{"job:done", "job"} {
		if _, err := w.Renew(t.Context(), &client.RenewRequest{LockID: lock}); !errors.Is(err, client.ErrLockNotFound) {
			t.Fatal(err)
		}
		if why := w.whyNotRenewed(); (why != "") != (lock == "job") {
			t.Errorf("after a renewal of %s, the reason is %q", lock, why)
		}
	}
}

// The answer to an acquire is late. Meanwhile somebody has forced the lock, and the first renewal
// is refused. The command must not start beside the next holder.
func TestRefusedFirstRenewalIsALoss(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	l := &Lock{name: "a", ttl: time.Hour, try: true}
	w := newWitness(overtaken{m.Client(), func() {
		info := lockInfo(t, m, "a")
		if _, err := m.Client().Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: info.OwnerID, Version: info.Version, Force: true}); err != nil {
			t.Fatal(err)
		}
		occupy(t, m, "a")
	}}, l.ttl, "a")
	held, err := client.Hold(t.Context(), w, "a", l.options()...)
	if err == nil {
		_ = held.Release(t.Context())
		t.Fatalf("the command would start, and %s has the lock", lockInfo(t, m, "a").OwnerID)
	}
	if err = l.notAcquired(t.Context(), w, err); exit.Report(t.Context(), err, "raftlock lock", true, io.Discard) != exit.Lost {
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
				l := &Lock{name: "a", ttl: ttl, grace: c.grace}
				locks := &unsteady{end: time.Now().Add(c.left), back: time.Now().Add(time.Second), outage: c.outage, gives: ttl}
				requireRenewedInTime(t, l, locks, locks.left)
			})
		})
	}
}

// Every renewal leaves little time. That must not put off the command for ever.
func TestSlowRenewalsDoNotPutOffTheCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, begun := &Lock{name: "a", ttl: 30 * time.Second, grace: 10 * time.Second}, time.Now()
		held := holdFor(t, l, &unsteady{end: begun.Add(20 * time.Second), gives: 20 * time.Second})
		if took := time.Since(begun); took > l.ttl/3 {
			t.Errorf("the command starts after %v", took)
		}
		_ = held.Release(t.Context())
	})
}

func TestDefaultsOfTheCommandFollowALowerDefaultTTL(t *testing.T) {
	const lower = 3 * time.Second
	for flag, want := range map[string]struct{ ttl, grace time.Duration }{
		"--priority=0":    {lower, lower / 6},
		"--ttl=30s":       {30 * time.Second, usualGrace},
		"--kill-after=8s": {30 * time.Second, 8 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{DefaultTTL: lower}))
			l, cmd := &Lock{name: "a"}, &cobra.Command{}
			l.Register(cmd)
			cmd.SetContext(t.Context())
			if err := errors.Join(cmd.ParseFlags([]string{flag}), l.check(cmd)); err != nil {
				t.Fatal(err)
			}
			s := &invocation{cmd: cmd, witness: newWitness(c.Dial(c.ClientConfig()), l.ttl, l.name)}
			var held *client.Held
			if err := l.acquire(s, func(ctx context.Context) (err error) {
				held, err = client.Hold(ctx, s.witness, l.name, l.options()...)
				return err
			}); err != nil {
				t.Fatal(err)
			}
			defer held.Release(t.Context())
			spec := l.spec("", held, s.witness, nil, nil, nil, nil)
			if time.Sleep(time.Minute); held.TTL() != want.ttl || spec.Grace != want.grace || held.Err() != nil {
				t.Errorf("%s: the TTL is %v, and the time to stop %v; %v", flag, held.TTL(), spec.Grace, held.Err())
			}
		})
	}
}

// requireRenewedInTime holds the lock for one TTL. left must stay above what the watchdog needs.
func requireRenewedInTime(t *testing.T, l *Lock, locks client.Client, left func() time.Duration) {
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
func holdFor(t *testing.T, l *Lock, locks client.Client) (held *client.Held) {
	t.Helper()
	s := &invocation{cmd: &cobra.Command{}, witness: newWitness(locks, l.ttl, l.name)}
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
				l := &Lock{name: "a", ttl: ttl, grace: ttl / 3}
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
		l := &Lock{name: "a", ttl: 30 * time.Second, grace: usualGrace}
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
