package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/client"
)

// --wait ends during the call for the second lock of a set. The hold then releases the first
// in the background, and the exit must not cut that off.
func TestTimeoutOfASetFreesItsLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, cmd := &locking{name: "a", and: []string{"b"}, ttl: time.Hour, wait: time.Minute}, lockCommand()
		cmd.SetContext(t.Context())
		locks := &halfSet{}
		err := l.runLocked(&invocation{cmd: cmd, witness: newWitness(locks, l.ttl, l.names()...)})
		if code := report(t.Context(), err, "raftlock lock", true, io.Discard); code != exitNotAcquired {
			t.Errorf("exit code %d: %v", code, err)
		}
		if !locks.released.Load() {
			t.Error("raftlock exits, and the first lock is held")
		}
		time.Sleep(time.Minute) // for the hold's own release
	})
}

// halfSet is a client that grants the lock a, and is late with all others. A release takes a moment.
type halfSet struct {
	answering
	released atomic.Bool
}

func (*halfSet) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req.LockID == "a" {
		return &client.AcquireResult{Acquired: true, Lock: &client.Lock{Version: 7, ExpiresAt: time.Now().Add(req.TTL)}}, nil
	}
	<-ctx.Done()
	return nil, client.ErrTimeout
}

func (*halfSet) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return nil, client.ErrLockNotFound
}

func (h *halfSet) Release(_ context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	<-time.After(10 * time.Millisecond)
	h.released.Store(req.LockID == "a" && req.ClientID != "" && req.Version == 7)
	return &client.ReleaseResult{Released: true}, nil
}

// A signal comes when --wait has just ended. The hold releases in the background then, too.
func TestSignalAtTheTimeoutOfASetFreesItsLocks(t *testing.T) {
	for _, during := range []string{"Acquire", "GetLockInfo"} {
		t.Run(during, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			l, cmd := &locking{name: "a", and: []string{"b"}, ttl: time.Hour, wait: time.Hour}, lockCommand()
			cmd.SetContext(ctx)
			signals := make(chan os.Signal, 1)
			locks := &signalledSet{during: during, signal: func() { signals <- unix.SIGTERM; cancel() }}
			locks.both, locks.meet = context.WithCancel(t.Context())
			err := l.runLocked(&invocation{cmd: cmd, witness: newWitness(locks, l.ttl, l.names()...), signals: signals})
			if code := report(ctx, err, "raftlock lock", true, io.Discard); code != exitSignal+int(unix.SIGTERM) {
				t.Errorf("exit code %d: %v", code, err)
			}
			if !locks.released.Load() {
				t.Error("raftlock exits, and the first lock is held")
			}
		})
	}
}

// signalledSet is a halfSet that meets a signal during one call. The hold's own release does
// not come through before the exit: only two releases together do.
type signalledSet struct {
	halfSet
	during   string
	signal   func()
	releases atomic.Int32
	both     context.Context
	meet     func()
}

func (s *signalledSet) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req.LockID == "a" {
		return s.halfSet.Acquire(ctx, req)
	}
	if s.during == "Acquire" {
		s.signal()
		<-ctx.Done()
	}
	return nil, client.ErrTimeout
}

func (s *signalledSet) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	s.signal()
	return nil, client.ErrUnavailable
}

func (s *signalledSet) Release(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if s.releases.Add(1) == 2 {
		s.released.Store(true)
		s.meet()
	}
	<-s.both.Done()
	return &client.ReleaseResult{Released: true}, nil
}

// once gets its lock just before --wait ends, and finds the job done. Once does not wait for
// a slow release then, and the exit must not cut that off.
func TestJobThatIsDoneAtTheTimeoutFreesItsLock(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		o, cmd := &once{locking{name: "a", ttl: time.Hour, wait: time.Minute}, time.Hour}, onceCommand()
		cmd.SetContext(t.Context())
		locks := &doneElsewhere{}
		if err := o.runJob(&invocation{cmd: cmd, witness: newWitness(locks, o.ttl, o.names()...)}); err != nil {
			t.Error(err)
		}
		if !locks.released.Load() {
			t.Error("raftlock exits, and the lock is held")
		}
		time.Sleep(time.Minute) // for the hold's own release
	})
}

// doneElsewhere is a client whose job is done at the end of a wait. A release takes an election.
type doneElsewhere struct {
	halfSet
	done bool
}

func (d *doneElsewhere) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	if !d.done {
		return nil, client.ErrLockNotFound
	}
	return &client.LockInfo{OwnerID: "other", Version: 6}, nil
}

func (d *doneElsewhere) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	<-time.After(req.WaitTimeout)
	d.done = true
	return d.halfSet.Acquire(ctx, req)
}

func (d *doneElsewhere) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	<-time.After(2 * time.Second)
	return d.halfSet.Release(ctx, req)
}

// An outage ends the wait for the second lock of a set, and lasts. raftlock frees the first
// lock after a short one. After a long one, it says that the lock is still held.
func TestLongerOutageDuringASet(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	for outage, freed := range map[time.Duration]bool{3 * time.Second: true, time.Minute: false} {
		t.Run(outage.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				l, cmd := &locking{name: "a", and: []string{"b"}, ttl: time.Hour, log: &log}, lockCommand()
				cmd.SetContext(t.Context())
				locks := &restartingSet{restarting{back: time.Now().Add(outage)}}
				err := l.runLocked(&invocation{cmd: cmd, witness: newWitness(locks, l.ttl, l.names()...)})
				warned := strings.Contains(log.String(), "could not be released")
				code := report(t.Context(), err, "raftlock lock", true, io.Discard)
				if code != exitNoCluster || locks.released.Load() != freed || warned == freed {
					t.Errorf("released: %v, error: %v, log: %q", locks.released.Load(), err, &log)
				}
				time.Sleep(2 * time.Minute) // for the hold's own release
			})
		})
	}
}

// restartingSet grants the lock a just before its restart.
type restartingSet struct{ restarting }

func (r *restartingSet) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return new(brokenSet).Acquire(ctx, req)
}

// brokenSet is a halfSet that has no leader for its second lock.
type brokenSet struct{ halfSet }

func (b *brokenSet) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req.LockID == "a" {
		return b.halfSet.Acquire(ctx, req)
	}
	return nil, client.ErrLeaderUnavailable
}

// The members restart just as the command ends. The hold repeats its release in the background,
// and the exit must not cut that off at once. The lock would stay for its TTL.
func TestShortOutageAtTheEndFreesTheLock(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	for name, run := range map[string]func(context.Context, *locking, *witness) error{
		"lock": func(ctx context.Context, l *locking, w *witness) error {
			held, err := client.Hold(ctx, w, l.name, l.options()...)
			if err != nil {
				return err
			}
			return l.release(w, held, true)
		},
		"once": func(ctx context.Context, l *locking, w *witness) error {
			turns := make(chan *jobRun)
			go func() { (<-turns).result <- errNotDone }()
			if err := (&once{*l, time.Hour}).call(ctx, w, turns); !errors.Is(err, errNotDone) {
				return err
			}
			return nil
		},
	} {
		for outage, freed := range map[time.Duration]bool{3 * time.Second: true, time.Minute: false} {
			t.Run(name+"/"+outage.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var log strings.Builder
					l, begun := &locking{name: "a", ttl: time.Hour, log: &log}, time.Now()
					locks := &restarting{back: begun.Add(outage)}
					err := run(t.Context(), l, newWitness(locks, l.ttl, l.name))
					if took := time.Since(begun); err != nil || locks.released.Load() != freed || took > 5*time.Second {
						t.Errorf("raftlock exits after %v, released: %v, error: %v", took, locks.released.Load(), err)
					}
					if strings.Contains(log.String(), "could not be released") == freed {
						t.Errorf("released: %v, but the log is %q", freed, &log)
					}
					time.Sleep(2 * time.Minute) // for the hold's own release
				})
			})
		}
	}
}

// restarting is a client that grants the lock a for a job that is due. It cannot release it until back.
type restarting struct {
	halfSet
	back time.Time
}

func (*restarting) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	return nil, client.ErrLockNotFound
}

func (r *restarting) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if time.Now().Before(r.back) {
		return nil, client.ErrUnavailable
	}
	return r.halfSet.Release(ctx, req)
}

// After a slow failure, the hold has two releases under way. One frees the lock, and the
// refusal of the other may arrive first. That is neither a loss nor a failed release.
func TestRefusalThatOvertakesTheOwnRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &locking{name: "a", ttl: time.Hour}
		w := newWitness(&overtaking{}, l.ttl, l.name)
		held, err := client.Hold(t.Context(), w, l.name, l.options()...)
		if err != nil {
			t.Fatal(err)
		}
		if err := l.release(w, held, false); err != nil {
			t.Errorf("nobody took the lock away: %v", err)
		}
		time.Sleep(time.Minute) // for the hold's other release
		if err := w.whyNotReleased(); err != nil {
			t.Errorf("the lock is free, but raftlock warns: %v", err)
		}
	})
}

// overtaking is a client whose third release frees the lock. Its answer is late.
type overtaking struct {
	halfSet
	releases atomic.Int32
}

func (o *overtaking) Release(ctx context.Context, _ *client.ReleaseRequest) (*client.ReleaseResult, error) {
	switch o.releases.Add(1) {
	case 1:
		return nil, client.ErrUnavailable
	case 2:
		<-time.After(3 * time.Second)
		return nil, client.ErrLeaderUnavailable
	case 3:
		<-ctx.Done()
		<-time.After(10 * time.Millisecond)
		return nil, fmt.Errorf("%w: %w", client.ErrUnavailable, client.ErrOutcomeUnknown)
	}
	return nil, client.ErrNotLockOwner
}

// Somebody forces the first lock of a set while raftlock waits for the third. The second cannot be released.
func TestLostPartOfASetDoesNotHideAKeptOne(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l, cmd := &locking{name: "a", and: []string{"b", "c"}, ttl: time.Hour, log: &log}, lockCommand()
		cmd.SetContext(t.Context())
		locks := &forcedSet{}
		err := l.runLocked(&invocation{cmd: cmd, witness: newWitness(locks, l.ttl, l.names()...)})
		if !strings.Contains(log.String(), "could not be released") {
			t.Errorf("the lock b is held, error: %v, log: %q", err, &log)
		}
		locks.back.Store(true)
		time.Sleep(time.Minute) // for the hold's own release
	})
}

// forcedSet is a client that grants the locks a and b. It refuses the release of a, and has no
// leader for anything else until it is back.
type forcedSet struct {
	answering
	back atomic.Bool
}

func (*forcedSet) Acquire(_ context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req.LockID == "c" {
		return nil, client.ErrLeaderUnavailable
	}
	return &client.AcquireResult{Acquired: true, Lock: &client.Lock{Version: int64(req.LockID[0]), ExpiresAt: time.Now().Add(req.TTL)}}, nil
}

func (f *forcedSet) Release(_ context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if req.LockID == "a" || f.back.Load() {
		return nil, client.ErrNotLockOwner
	}
	return nil, client.ErrLeaderUnavailable
}

// A grant expires before the command starts, and its release is refused. The next wait ends in an outage.
func TestGrantThatIsOverIsNotReleasedAgain(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l, cmd := &locking{name: "a", ttl: time.Hour, wait: time.Minute, log: &log}, lockCommand()
		cmd.SetContext(t.Context())
		begun := time.Now()
		err := l.runLocked(&invocation{cmd: cmd, witness: newWitness(&expired{}, l.ttl, l.name)})
		if took := time.Since(begun); log.Len() > 0 || took > l.wait {
			t.Errorf("raftlock holds nothing, and exits after %v, error: %v, log: %q", took, err, &log)
		}
	})
}

// expired is a client whose grant is over when it arrives. It refuses one release, and then has no leader.
type expired struct {
	answering
	granted, refused atomic.Bool
}

func (e *expired) Acquire(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
	if e.granted.Swap(true) {
		return nil, client.ErrLeaderUnavailable
	}
	return &client.AcquireResult{Acquired: true, Lock: &client.Lock{Version: 7, ExpiresAt: time.Now()}}, nil
}

func (*expired) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return nil, client.ErrNotLockOwner
}

func (e *expired) Release(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if e.refused.Swap(true) {
		return nil, client.ErrLeaderUnavailable
	}
	return nil, client.ErrNotLockOwner
}

// The release of a set's first lock waits for an election. That gets as much time as after a
// command, and a signal that comes meanwhile counts.
func TestElectionAfterAFailedWait(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(time.Second, cancel).Stop()
		l, cmd := &locking{name: "a", and: []string{"b"}, ttl: time.Hour, log: io.Discard}, lockCommand()
		cmd.SetContext(ctx)
		locks := &electingSet{back: time.Now().Add(4 * time.Second)}
		err := l.runLocked(&invocation{cmd: cmd, witness: newWitness(locks, l.ttl, l.names()...)})
		if code := report(ctx, err, "raftlock lock", true, io.Discard); code != exitInterrupted {
			t.Errorf("exit code %d: %v", code, err)
		}
		if !locks.released.Load() {
			t.Error("raftlock exits, and the first lock is held")
		}
		time.Sleep(time.Minute) // for the hold's own release
	})
}

// electingSet is a brokenSet whose releases wait until back.
type electingSet struct {
	brokenSet
	back time.Time
}

func (e *electingSet) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	select {
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", client.ErrTimeout, client.ErrLeaderUnavailable)
	case <-time.After(time.Until(e.back)):
		return e.halfSet.Release(ctx, req)
	}
}

// A signal comes together with the last answer of the wait, and a short outage follows.
func TestSignalWithTheGrantBeforeAShortOutage(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l, cmd := &locking{name: "a", and: []string{"b"}, ttl: time.Hour, log: &log}, lockCommand()
		cmd.SetContext(t.Context())
		begun := time.Now()
		locks := &justInTime{restarting: restarting{back: begun.Add(time.Second)}, signals: make(chan os.Signal, 1)}
		err := l.runLocked(&invocation{cmd: cmd, witness: newWitness(locks, l.ttl, l.names()...), signals: locks.signals})
		if took := time.Since(begun); log.Len() > 0 || took > 3*time.Second || locks.freed.Load() != 2 {
			t.Errorf("exit after %v, error: %v, log: %q", took, err, &log)
		}
		time.Sleep(time.Minute) // for the hold's own release
	})
}

// justInTime grants a set. The answer to its last renewal comes just after a signal.
type justInTime struct {
	restarting
	signals chan os.Signal
	freed   atomic.Int32
}

func (j *justInTime) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return j.halfSet.Acquire(ctx, &client.AcquireRequest{LockID: "a", TTL: req.TTL})
}

func (j *justInTime) Renew(ctx context.Context, _ *client.RenewRequest) (*client.RenewResult, error) {
	j.signals <- unix.SIGHUP
	<-ctx.Done()
	return &client.RenewResult{Renewed: true}, nil
}

func (j *justInTime) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	res, err := j.restarting.Release(ctx, req)
	if err == nil {
		j.freed.Add(1)
	}
	return res, err
}

// A signal has come when the command of once ends, and there is a short outage.
func TestSignalledJobOutlastsAShortOutage(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		o, locks := &once{locking{name: "a", ttl: time.Hour, log: &log}, time.Hour}, &restarting{back: time.Now().Add(time.Second)}
		ctx, cancel := context.WithCancel(t.Context())
		turns := make(chan *jobRun)
		go func() {
			turn := <-turns
			cancel()
			turn.result <- errNotDone
		}()
		err := o.call(ctx, newWitness(locks, o.ttl, o.name), turns)
		if !locks.released.Load() || log.Len() > 0 {
			t.Errorf("released: %v, error: %v, log: %q", locks.released.Load(), err, &log)
		}
		time.Sleep(time.Minute) // for the hold's own release
	})
}

// The first release of once fails slowly. Its repeats get only the rest of the time.
func TestSlowlyFailingReleaseCountsForTheExitOfOnce(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		o, begun := &once{locking{name: "a", ttl: time.Hour, log: &log}, time.Hour}, time.Now()
		turns := make(chan *jobRun)
		go func() { (<-turns).result <- errNotDone }()
		_ = o.call(t.Context(), newWitness(&failingSlowly{restarting{back: begun.Add(time.Minute)}}, o.ttl, o.name), turns)
		if took := time.Since(begun); took > o.releaseTime() || !strings.Contains(log.String(), "could not be released") {
			t.Errorf("exit after %v, log: %q", took, &log)
		}
		time.Sleep(2 * time.Minute) // for the hold's own release
	})
}

// failingSlowly is a restarting whose releases take 4 s.
type failingSlowly struct{ restarting }

func (f *failingSlowly) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	<-time.After(4 * time.Second)
	return f.restarting.Release(ctx, req)
}

// A signal ends the wait for the second lock of a set, and the member hangs. The hold's release
// of the first lock and that of raftlock share one time.
func TestSignalDuringASetAtAHungMember(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l, cmd := &locking{name: "a", and: []string{"b"}, ttl: time.Hour, log: &log}, lockCommand()
		cmd.SetContext(t.Context())
		signals, signalled := make(chan os.Signal, 1), time.Now().Add(time.Minute)
		time.AfterFunc(time.Until(signalled), func() { signals <- unix.SIGHUP })
		locks := &hungSet{electingSet{back: signalled.Add(time.Minute)}}
		err := l.runLocked(&invocation{cmd: cmd, witness: newWitness(locks, l.ttl, l.names()...), signals: signals})
		if took := time.Since(signalled); took > l.releaseTime() || !strings.Contains(log.String(), "could not be released") {
			t.Errorf("exit after %v, error: %v, log: %q", took, err, &log)
		}
		time.Sleep(2 * time.Minute) // for the hold's own release
	})
}

// hungSet is an electingSet that does not answer for its second lock.
type hungSet struct{ electingSet }

func (h *hungSet) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req.LockID == "a" {
		return h.halfSet.Acquire(ctx, req)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// Jobs of one identity end together, and reach its limit of calls. A moment later, the release succeeds.
func TestRateLimitAtTheEndFreesTheLock(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l, locks := &locking{name: "a", ttl: time.Hour, log: &log}, &limitedReleases{}
		locks.back = time.Now().Add(time.Second)
		w := newWitness(locks, l.ttl, l.name)
		held, err := client.Hold(t.Context(), w, l.name, l.options()...)
		if err != nil {
			t.Fatal(err)
		}
		if err := l.release(w, held, true); err != nil || !locks.released.Load() || log.Len() > 0 {
			t.Errorf("released: %v, error: %v, log: %q", locks.released.Load(), err, &log)
		}
		time.Sleep(time.Minute) // for the hold's own release
	})
}

// limitedReleases is like restarting, but its releases fail at a rate limit.
type limitedReleases struct{ restarting }

func (c *limitedReleases) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if time.Now().Before(c.back) {
		return nil, client.ErrRateLimit
	}
	return c.restarting.Release(ctx, req)
}
