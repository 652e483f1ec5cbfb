package lockrun

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestForksHaveASecondProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	resume := pauseGC()
	defer resume()
	if n := runtime.GOMAXPROCS(0); n != 2 {
		t.Errorf("GOMAXPROCS is %d, want 2", n)
	}
}

// GOGC=off is meant for the command. The supervisor would grow with each look at the processes.
func TestSupervisorCollectsGarbage(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	pauseGC()()
	if percent := debug.SetGCPercent(-1); percent < 0 {
		t.Error("the collector stays off while the command runs")
	}
}

// Children that end by the dozen leave room for the signals that count.
func TestChildrenLeaveRoomForSignals(t *testing.T) {
	signals := make(chan os.Signal, 1)
	children := hearForCommand(signals)
	defer signal.Stop(signals)
	defer signal.Stop(children)
	for range 20 {
		send(t, os.Getpid(), unix.SIGCHLD)
		<-children
	}
	send(t, os.Getpid(), unix.SIGUSR1)
	if sig := <-signals; sig != unix.SIGUSR1 {
		t.Errorf("%v took its place", sig)
	}
}

// So does a window whose size changes many times while the supervisor is busy.
func TestResizesLeaveRoomForSignals(t *testing.T) {
	signals, sent := make(chan os.Signal, 1), make(chan os.Signal, 1)
	defer signal.Stop(hearForCommand(signals))
	defer signal.Stop(signals)
	signal.Notify(sent, unix.SIGWINCH)
	defer signal.Stop(sent)
	send(t, os.Getpid(), unix.SIGWINCH)
	<-sent
	send(t, os.Getpid(), unix.SIGUSR1)
	if sig := <-signals; sig != unix.SIGUSR1 {
		t.Errorf("%v took its place", sig)
	}
}

func send(t *testing.T, pid int, sig unix.Signal) {
	t.Helper()
	if err := unix.Kill(pid, sig); err != nil {
		t.Error(err)
	}
}

// The command has ended in time. The network delays the release until the lock has expired.
func TestLateReleaseIsNoLoss(t *testing.T) {
	for delay, want := range map[time.Duration]int{0: exit.Lost, 2 * time.Hour: exit.Done} {
		l := &Lock{name: "a", ttl: time.Hour, log: io.Discard}
		w := newWitness(nil, l.ttl, "a")
		w.Client = refusing{meanwhile: func() { w.locks["a"] = w.locks["a"].Add(-delay) }}
		held, err := client.Hold(t.Context(), w, "a", client.WithTTL(l.ttl))
		if err != nil {
			t.Fatal(err)
		}
		err = l.release(w, held, true)
		if code := exit.Report(t.Context(), err, "raftlock lock", true, io.Discard); code != want {
			t.Errorf("a refusal after %v: exit code %d: %v", delay, code, err)
		}
	}
}

// refusing is a client whose release finds the lock with another holder.
type refusing struct {
	late
	meanwhile func()
}

func (r refusing) Release(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	r.meanwhile()
	return nil, client.ErrNotLockOwner
}

// The members restart just as the command ends. The hold repeats its release in the background,
// and the exit must not cut that off at once. The lock would stay for its TTL.
func TestShortOutageAtTheEndFreesTheLock(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	for name, run := range map[string]func(context.Context, *Lock, *witness) error{
		"lock": func(ctx context.Context, l *Lock, w *witness) error {
			held, err := client.Hold(ctx, w, l.name, l.options()...)
			if err != nil {
				return err
			}
			return l.release(w, held, true)
		},
		"once": func(ctx context.Context, l *Lock, w *witness) error {
			turns := make(chan *jobRun)
			go func() { (<-turns).result <- errNotDone }()
			if err := (&Once{*l, time.Hour}).call(ctx, w, turns); !errors.Is(err, errNotDone) {
				return err
			}
			return nil
		},
	} {
		for outage, freed := range map[time.Duration]bool{3 * time.Second: true, time.Minute: false} {
			t.Run(name+"/"+outage.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var log strings.Builder
					l, begun := &Lock{name: "a", ttl: time.Hour, log: &log}, time.Now()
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

// After a slow failure, the hold has two releases under way. One frees the lock, and the
// refusal of the other may arrive first. That is neither a loss nor a failed release.
func TestRefusalThatOvertakesTheOwnRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Lock{name: "a", ttl: time.Hour}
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

// Jobs of one identity end together, and reach its limit of calls. A moment later, the release succeeds.
func TestRateLimitAtTheEndFreesTheLock(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l, locks := &Lock{name: "a", ttl: time.Hour, log: &log}, &limitedReleases{}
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

// The hold expires after the command has ended, and then the cluster is back. Its answer to
// the release counts: it may tell that the lock was taken away.
func TestReleaseOfAnExpiredHoldIsHeard(t *testing.T) {
	flushSignals() // starts the goroutines of os/signal outside the bubble
	for name, c := range map[string]struct {
		answer error
		code   int
		warns  bool
	}{
		"released":    {nil, exit.Done, false},
		"taken away":  {client.ErrNotLockOwner, exit.Lost, false},
		"not reached": {client.ErrUnavailable, exit.Done, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				l := &Lock{name: "a", ttl: testsize.Raced(5*time.Minute, time.Hour), log: &log}
				locks := &backAtTheRelease{answer: c.answer}
				locks.end, locks.back, locks.outage = time.Now().Add(l.ttl), time.Now().Add(2*l.ttl), client.ErrUnavailable
				w := newWitness(locks, l.ttl, l.name)
				w.reserve = l.ttl / 3
				held, err := client.Hold(t.Context(), w, l.name, l.options()...)
				if err != nil {
					t.Fatal(err)
				}
				<-held.Done()
				code := exit.Report(t.Context(), l.release(w, held, true), "raftlock lock", true, io.Discard)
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
			l := &Lock{name: "a", and: []string{"b"}, ttl: 5 * time.Minute, log: io.Discard}
			w := newWitness(halfHeard{taken: taken}, l.ttl, l.names()...)
			held, err := client.Hold(t.Context(), w, l.name, l.options()...)
			if err != nil {
				t.Fatal(err)
			}
			if code := exit.Report(t.Context(), l.release(w, held, true), "raftlock lock", true, io.Discard); code != exit.Lost {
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
		l := &Lock{name: "a", and: []string{"b"}, ttl: time.Hour, log: io.Discard}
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
		if code := exit.Report(t.Context(), l.release(w, held, true), "raftlock lock", true, io.Discard); code != exit.Lost {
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
		l := &Lock{name: "a", and: []string{"b"}, ttl: time.Hour, log: &log}
		w := newWitness(&answerLost{delay: func() { time.Sleep(time.Second) }}, l.ttl, l.names()...)
		held, err := client.Hold(t.Context(), w, l.name, l.options()...)
		if err != nil {
			t.Fatal(err)
		}
		if code := exit.Report(t.Context(), l.release(w, held, true), "raftlock lock", true, &log); code != exit.Done || log.Len() > 0 {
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
