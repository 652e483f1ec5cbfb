package overview_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/serve/overview"
)

// repeat runs work in n goroutines, with a pause after each call, until the test ends.
func (s scene) repeat(n int, pause time.Duration, work func(context.Context, client.Client)) {
	var callers sync.WaitGroup
	s.Cleanup(callers.Wait)
	ctx, locks := s.Context(), s.Node(s.leader).Client()
	for range n {
		callers.Go(func() {
			for ctx.Err() == nil {
				work(ctx, locks)
				sleep(ctx, pause)
			}
		})
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// do holds a lock for some time, if it gets it.
func do(lock string, takes time.Duration, opts ...client.HoldOption) func(context.Context, client.Client) {
	return func(ctx context.Context, locks client.Client) {
		_ = client.Do(ctx, locks, lock, func(ctx context.Context, _ int64) error { sleep(ctx, takes); return nil }, opts...) // it may time out
	}
}

func (s scene) oldestWait() time.Duration {
	return s.Node(s.viewer).Metrics(s.Context()).Locks.OldestWait
}

func TestLockIsStuckAlthoughEachWaiterGivesUp(t *testing.T) {
	const lock = "billing/zoe"
	impatient := do(lock, 0, client.WithWait(2*time.Second))
	for title, c := range map[string]struct {
		hangs, calls func(context.Context, client.Client)
	}{
		"timeouts": {do(lock, time.Hour), impatient},
		"cancelled calls": {do(lock, time.Hour), func(ctx context.Context, locks client.Client) {
			ctx, cancel := context.WithCancel(ctx)
			defer time.AfterFunc(2*time.Second, cancel).Stop()
			do(lock, 0)(ctx, locks)
		}},
		"a reader and writers": {do(lock, time.Hour, client.Shared()), func(ctx context.Context, locks client.Client) {
			var reader sync.WaitGroup
			reader.Go(func() { sleep(ctx, time.Second); do(lock, 0, client.Shared())(ctx, locks) }) // it passes when the writer has gone
			impatient(ctx, locks)
			reader.Wait()
		}},
		"a leader and ordinary callers": {func(ctx context.Context, locks client.Client) {
			_ = client.Lead(ctx, locks, lock, func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil })
		}, impatient},
	} {
		t.Run(title, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.repeat(1, time.Hour, c.hangs)
				time.Sleep(time.Second)
				s.repeat(1, 8*time.Second, c.calls)
				time.Sleep(25 * time.Second)
				if v := s.read(""); v.State != overview.OK {
					s.Errorf("too early: %v", v.Findings)
				}
				time.Sleep(20 * time.Second) // nobody waits at this moment
				for _, search := range []string{"", "something else"} {
					if v := s.read(search); !finds(v, `has held "billing/zoe"`) || !finds(v, "5 callers timed out") || !v.Locks[0].Stuck || v.Locks[0].Waiters != 0 {
						s.Errorf("search %q: %v, %+v", search, v.Findings, v.Locks)
					}
				}
				if got := s.oldestWait(); got < 40*time.Second || got > 43*time.Second {
					s.Errorf("the metric is %v", got)
				}
				for view := range overview.Follow(s.Context(), s.Node(s.viewer).Client(), "") {
					if view.State != overview.Warning {
						s.Error("the first view of a stream misses the lock")
					}
					break
				}
			})
		})
	}
}

func TestWarningEndsWithTheGrantOrTheCallers(t *testing.T) {
	inScene(t, func(s scene) {
		s.repeat(1, time.Hour, do("ends", 50*time.Second))
		s.repeat(1, time.Hour, do("lasts", time.Hour))
		time.Sleep(time.Second)
		s.repeat(1, time.Hour, do("ends", 0, client.WithWait(40*time.Second)))
		s.repeat(1, time.Hour, do("lasts", 0, client.WithWait(35*time.Second)))
		for _, step := range []struct {
			after, metric time.Duration
			findings      int
		}{{45 * time.Second, 40 * time.Second, 2}, {10 * time.Second, 35 * time.Second, 1}, {45 * time.Second, 0, 0}} {
			time.Sleep(step.after)
			if v := s.read(""); len(v.Findings) != step.findings || s.oldestWait().Round(time.Second) != step.metric {
				s.Errorf("%v and %v, want %+v", v.Findings, s.oldestWait(), step)
			}
		}
	})
}

func TestHarmlessWaitsStayGreen(t *testing.T) {
	untilEnd := func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil }
	for title, play := range map[string]func(s scene){
		"a leader with standbys": func(s scene) {
			s.repeat(3, time.Hour, func(ctx context.Context, locks client.Client) { _ = client.Lead(ctx, locks, "a", untilEnd) })
		},
		"spread items": func(s scene) {
			for i := range 3 {
				s.repeat(1, time.Hour, func(ctx context.Context, locks client.Client) {
					_ = group.Spread(ctx, locks, "shop", strings.Split("abcdef", ""), func(ctx context.Context, _ string, token int64) error { return untilEnd(ctx, token) }, group.WithID(fmt.Sprint(i)))
				})
				time.Sleep(5 * time.Second)
			}
		},
		"long work that nobody waits for": func(s scene) { s.repeat(1, 0, do("a", time.Hour)) },
		"long work that one caller has given up on": func(s scene) {
			s.repeat(2, time.Hour, do("a", time.Hour, client.WithWait(10*time.Second)))
		},
		"callers with NoWait":    func(s scene) { s.repeat(3, time.Second, do("a", time.Hour, client.NoWait())) },
		"a busy lock that moves": func(s scene) { s.repeat(25, 0, do("a", time.Second)); time.Sleep(2 * time.Second) },
		"a busy lock that moves, with timeouts": func(s scene) {
			s.repeat(5, 0, do("a", 4*time.Second, client.WithWait(5*time.Second)))
		},
		"a semaphore that moves beside a long holder": func(s scene) {
			s.repeat(1, 0, do("a", time.Hour, client.Permits(1, 2)))
			time.Sleep(time.Second)
			s.repeat(5, 0, do("a", 4*time.Second, client.Permits(1, 2), client.WithWait(5*time.Second)))
		},
		"a semaphore that is full only at times, beside a long holder": func(s scene) {
			s.repeat(1, 0, do("a", time.Hour, client.Permits(1, 2)))
			time.Sleep(time.Second)
			s.repeat(1, 6*time.Second, do("a", 4*time.Second, client.Permits(1, 2))) // it never waits
			time.Sleep(time.Second)
			s.repeat(1, 9*time.Second, do("a", 0, client.Permits(1, 2), client.WithWait(time.Second)))
		},
	} {
		t.Run(title, func(t *testing.T) {
			inScene(t, func(s scene) {
				play(s)
				for range 7 {
					time.Sleep(10*time.Second + 100*time.Millisecond)
					if v := s.read(""); v.State != overview.OK || s.oldestWait() >= 30*time.Second {
						s.Fatalf("%v, and the metric is %v", v.Findings, s.oldestWait())
					}
				}
			})
		})
	}
}

func TestVerdictIsAboutAllLocks(t *testing.T) {
	inScene(t, func(s scene) {
		for i := range 6 {
			s.hold(fmt.Sprint("stuck/", i), "web-1", time.Hour, 1)
		}
		time.Sleep(31 * time.Second)
		for i := range 1005 { // more than a page of longer queues, with earlier names
			s.hold(fmt.Sprint("billing/", i), "fleet", time.Hour, 2)
		}
		for _, search := range []string{"", "billing", "nothing"} {
			v := s.read(search)
			if len(v.Findings) != 4 || !finds(v, "Also stuck: 3 more locks") {
				s.Fatalf("search %q: %v", search, v.Findings)
			}
			for _, f := range v.Findings[:3] {
				i := slices.IndexFunc(v.Locks, func(l overview.Lock) bool { return l.Name == f.Lock })
				if i < 0 || !v.Locks[i].Stuck || v.Locks[i].OutsideSearch != (search != "") {
					s.Errorf("search %q does not list %q as it should", search, f.Lock)
				}
			}
		}
	})
}

func TestStuckLocksWithoutAWaiterAreCounted(t *testing.T) {
	inScene(t, func(s scene) {
		for i := range 15 {
			s.repeat(2, time.Hour, do(fmt.Sprint("a*", i), time.Hour, client.WithWait(35*time.Second)))
		}
		time.Sleep(40 * time.Second)
		if v := s.read(""); !finds(v, "Also stuck: 12 more locks") {
			s.Error(v.Findings)
		}
	})
}

func TestWarningSaysWhoHoldsTheLockAndHowToFreeIt(t *testing.T) {
	const lock = `say "hi" it's  a\b 👩‍💻 $(id)`
	host, _ := os.Hostname()
	var command string
	inScene(t, func(s scene) {
		s.repeat(1, time.Hour, do(lock, time.Hour, client.WithMetadata(map[string]string{"by": "alice"})))
		time.Sleep(time.Second)
		s.repeat(1, time.Hour, do(lock, 0, client.WithWait(time.Hour)))
		s.hold("silent", "web-1", time.Hour, 1)
		time.Sleep(31 * time.Second)
		v := s.read("")
		for _, want := range []string{
			`has held "` + lock + `"`, fmt.Sprintf("process %d on host %s,", os.Getpid(), host), "by=alice", "It still renews", "does not stop the holder",
			"client ID web-1", "has not renewed the lock yet", fmt.Sprint("raftlock release silent --force --token ", v.Locks[1].Token),
		} {
			if !finds(v, want) {
				s.Errorf("%q is not in %v", want, v.Findings)
			}
		}
		command = v.Findings[0].Command
	})
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip(err)
	}
	if out, err := exec.Command("sh", "-c", `raftlock() { printf %s "$2"; }; `+command).Output(); err != nil || string(out) != lock {
		t.Errorf("a shell reads the name in %s as %s (%v)", command, out, err)
	}
}

func TestWarningSaysThatTheHolderHasStoppedRenewing(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("a", "web-1", time.Minute, 1)
		time.Sleep(time.Second)
		if _, err := s.Client().Renew(s.Context(), &client.RenewRequest{LockID: "a", ClientID: "web-1", Version: s.read("").Locks[0].Token, NewTTL: time.Minute}); err != nil {
			s.Fatal(err)
		}
		time.Sleep(40 * time.Second)
		if v := s.read(""); !finds(v, "has not renewed the lock for 40s, so it may be dead") {
			s.Error(v.Findings)
		}
	})
}
