package group

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testwait"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/testcluster"
)

func (f *fixture) candidate(c client.RaftLockClient, id string, fn func(context.Context, int64) error, opts ...Option) (*Election, func()) {
	e := NewElection(c, "g", append(opts, WithID(id), WithMetadata(map[string]string{"address": id + ":80"}))...)
	stop := f.background(func(ctx context.Context) error { return e.Run(ctx, fn) })
	time.Sleep(time.Second)
	return e, stop
}

// slowToStop is work that needs 3 s.
func slowToStop(ctx context.Context, _ int64) error {
	<-ctx.Done()
	time.Sleep(3 * time.Second)
	return ctx.Err()
}

// handOver waits until next leads, and checks that old never does at the same time.
func (f *fixture) handOver(limit time.Duration, old, next *Election) time.Duration {
	f.Helper()
	return f.within(limit, "the next one leads", func() bool {
		leads := next.IsLeader()
		if leads && old.IsLeader() {
			f.Fatal("two lead")
		}
		return leads
	})
}

func TestOneLeadsAndAllKnowWho(t *testing.T) {
	inCluster(t, func(f *fixture) {
		if _, err := NewElection(f.Client(), "g").Leader(f.Context()); !errors.Is(err, ErrVacant) {
			f.Errorf("without candidates: %v", err)
		}
		a, stop := f.candidate(f.Client(), "a", nil)
		b, _ := f.candidate(f.Client(), "b", nil)
		leader, err := b.Leader(f.Context())
		if !a.IsLeader() || b.IsLeader() || err != nil || leader.ID != "a" || len(leader.Metadata) != 1 || leader.Metadata["address"] != "a:80" {
			f.Errorf("a: %v, b: %v; %+v, %v", a.IsLeader(), b.IsLeader(), leader, err)
		}
		if err := a.Run(f.Context(), nil); !errors.Is(err, client.ErrInvalidArgument) {
			f.Errorf("a second Run: %v", err)
		}
		synctest.Wait() // what other goroutines allocate counts, too
		if n := testing.AllocsPerRun(10, func() { a.IsLeader() }); n != 0 {
			f.Errorf("IsLeader makes %v allocations", n)
		}
		stop()
		f.handOver(time.Second/2, a, b)
	})
}

func TestLeaderThatIsCutOffStopsLeadingBeforeItsWorkReturns(t *testing.T) {
	inCluster(t, func(f *fixture) {
		c := f.Client()
		a, _ := f.candidate(c, "a", slowToStop)
		b, _ := f.candidate(f.Client(), "b", nil)
		c.Cut()
		f.handOver(defaultTTL+time.Second, a, b)
		c.Mend()
	})
}

func TestPausedLeaderKnowsItsLossAtOnce(t *testing.T) {
	inCluster(t, func(f *fixture) {
		c := f.Client()
		a, _ := f.candidate(c, "a", nil)
		b, _ := f.candidate(f.Client(), "b", nil)
		c.Pause()
		time.Sleep(defaultTTL + time.Second)
		c.Resume()
		if a.IsLeader() || !b.IsLeader() {
			f.Errorf("a: %v, b: %v", a.IsLeader(), b.IsLeader())
		}
	})
}

func TestResignHandsOverAfterTheWork(t *testing.T) {
	inCluster(t, func(f *fixture) {
		a, _ := f.candidate(f.Client(), "a", slowToStop)
		b, _ := f.candidate(f.Client(), "b", nil)
		b.Resign() // it does not lead
		a.Resign()
		if a.IsLeader() {
			f.Error("it still leads")
		}
		if took := f.handOver(4*time.Second, a, b); took < 3*time.Second {
			f.Errorf("b leads after %v, while a still works", took)
		}
		b.Resign()
		f.handOver(time.Second, b, a)
	})
}

// The leader of a region runs for the lead of all regions.
func TestResignEndsAnElectionInsideTheWork(t *testing.T) {
	inCluster(t, func(f *fixture) {
		c := f.Client()
		inner := NewElection(c, "all")
		a, _ := f.candidate(c, "a", func(ctx context.Context, _ int64) error { return inner.Run(ctx, nil) })
		b, _ := f.candidate(f.Client(), "b", nil)
		f.within(0, "it leads all", inner.IsLeader)
		a.Resign()
		f.handOver(time.Second, a, b)
	})
}

func TestRunReturnsOnlyAPermanentError(t *testing.T) {
	inCluster(t, func(f *fixture) {
		failed, reported := errors.New("failed"), 0
		e := NewElection(f.Client(), "g", OnError(func(_ string, err error) {
			if err == failed {
				reported++
			}
		}))
		err := e.Run(f.Context(), func(context.Context, int64) error {
			if reported < 3 {
				return failed
			}
			return client.Permanent(failed)
		})
		if !errors.Is(err, failed) || reported != 3 || e.IsLeader() {
			f.Errorf("got %v after %d reports; it leads: %v", err, reported, e.IsLeader())
		}
	})
}

func TestFunctionThatOnlyStartsItsWorkKeepsTheLead(t *testing.T) {
	inCluster(t, func(f *fixture) {
		started := make(chan context.Context, 3)
		start := func(ctx context.Context, _ int64) error { started <- ctx; return nil }
		a, _ := f.candidate(f.Client(), "a", start)
		b, _ := f.candidate(f.Client(), "b", start)
		time.Sleep(time.Minute)
		work := <-started
		if !a.IsLeader() || work.Err() != nil || len(started) != 0 {
			f.Fatalf("a leads: %v; its work: %v; further starts: %d", a.IsLeader(), work.Err(), len(started))
		}
		a.Resign()
		if f.handOver(time.Second, a, b); work.Err() == nil {
			f.Error("the work goes on after Resign")
		}
	})
}

func TestOnlyACancellationEndsAGroupInSilence(t *testing.T) {
	calls := map[string]func(context.Context, client.Client) error{
		"Election": func(ctx context.Context, c client.Client) error { return NewElection(c, "g").Run(ctx, nil) },
		"Announce": func(ctx context.Context, c client.Client) error { return Announce(ctx, c, "g") },
		"Spread": func(ctx context.Context, c client.Client) error {
			return Spread(ctx, c, "g", []string{"x"}, func(ctx context.Context, _ string, _ int64) error { <-ctx.Done(); return nil })
		},
	}
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		for name, call := range calls {
			for cancelAfter, want := range map[time.Duration]int{time.Second: 0, time.Minute: 1} {
				ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
				time.AfterFunc(cancelAfter, cancel)
				_ = call(ctx, locks)
				if got := log.String(); strings.Count(got, "\n") != want || strings.Count(got, "at the deadline") != want {
					t.Errorf("%s, cancelled after %v, logs %q", name, cancelAfter, got)
				}
				log.Drain()
			}
		}
	})
}

func TestElectionSharesTheLockOfLead(t *testing.T) {
	inCluster(t, func(f *fixture) {
		stop := f.background(func(ctx context.Context) error {
			return client.Lead(ctx, f.Client(), "g", func(ctx context.Context, _ int64) error { <-ctx.Done(); return ctx.Err() }, client.WithClientID("old"))
		})
		time.Sleep(time.Second)
		e, _ := f.candidate(f.Client(), "new", nil)
		if leader, err := e.Leader(f.Context()); e.IsLeader() || err != nil || leader.ID != "old" {
			f.Errorf("%+v, %v", leader, err)
		}
		stop()
		f.within(time.Second/2, "the new one leads", e.IsLeader)
	})
}

func TestPreferredCandidateTakesOverWhenItHasStayed(t *testing.T) {
	inCluster(t, func(f *fixture) {
		const after = 20 * time.Second
		standIn, _ := f.candidate(f.Client(), "stand-in", slowToStop, WithPreference(0, after))
		f.candidate(f.Client(), "equal", nil, WithPreference(0, after))
		for range 3 { // it crashes again and again
			_, stop := f.candidate(f.Client(), "preferred", nil, WithPreference(1, after))
			time.Sleep(after / 2)
			stop()
		}
		if !standIn.IsLeader() {
			f.Fatal("the stand-in has resigned")
		}
		preferred, _ := f.candidate(f.Client(), "preferred", nil, WithPreference(1, after))
		if took := f.handOver(after+5*time.Second, standIn, preferred); took < after+2*time.Second {
			f.Errorf("it took only %v", took)
		}
	})
}

func TestPreferredCandidateThatFailsLeavesTheLeaderAloneUntilItRecovers(t *testing.T) {
	const after = 10 * time.Second
	for _, priorities := range [][2]int32{{0, 1}, {-5, 0}} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 1)
			ctx, stop := context.WithCancel(t.Context())
			var candidates sync.WaitGroup
			defer candidates.Wait()
			defer stop()
			var terms atomic.Int32
			standIn := NewElection(c.Client(), "g", WithPreference(priorities[0], after))
			candidates.Go(func() { _ = standIn.Run(ctx, func(context.Context, int64) error { terms.Add(1); return nil }) })
			time.Sleep(time.Second)
			recovers := time.Now().Add(30 * time.Minute)
			preferred := NewElection(c.Client(), "g", WithPreference(priorities[1], after), OnError(func(string, error) {}))
			candidates.Go(func() {
				_ = preferred.Run(ctx, func(context.Context, int64) error {
					if time.Now().Before(recovers) {
						return errors.New("the mail server is down")
					}
					return nil
				})
			})
			if time.Sleep(time.Until(recovers)); terms.Load() != 6 || !standIn.IsLeader() { // after 0, 2, 6, 14 and 24 min
				t.Errorf("priorities %v: the healthy leader was interrupted %d times", priorities, terms.Load()-1)
			}
			if time.Sleep(6 * time.Minute); !preferred.IsLeader() {
				t.Errorf("priorities %v: the preferred candidate has recovered, but does not lead", priorities)
			}
		})
	}
}

func TestLeadWithAPriorityThatFailsLeavesTheLeaderAlone(t *testing.T) {
	inCluster(t, func(f *fixture) {
		var failures atomic.Int32
		standIn, _ := f.candidate(f.Client(), "stand-in", nil, WithPreference(0, time.Second))
		f.background(func(ctx context.Context) error {
			return client.Lead(ctx, f.Client(), "g", func(context.Context, int64) error {
				failures.Add(1)
				return errors.New("the mail server is down")
			}, client.WithPriority(1))
		})
		if time.Sleep(time.Minute); failures.Load() != 1 || !standIn.IsLeader() {
			f.Errorf("the healthy leader was interrupted %d times", failures.Load())
		}
	})
}

// Its term must also outlast the return of its priority.
func TestPreferredCandidateThatHasFailedStillFillsAVacancy(t *testing.T) {
	inCluster(t, func(f *fixture) {
		var terms atomic.Int32
		preferred, _ := f.candidate(f.Client(), "preferred", func(context.Context, int64) error {
			if terms.Add(1) == 1 {
				return errors.New("the mail server is down")
			}
			return nil
		}, WithPreference(1, time.Second), OnError(func(string, error) {}))
		time.Sleep(time.Second)
		f.candidate(f.Client(), "stand-in", nil, WithPreference(0, time.Second))
		if time.Sleep(3 * time.Minute); !preferred.IsLeader() || terms.Load() != 2 {
			f.Errorf("it leads: %v, in its term %d", preferred.IsLeader(), terms.Load())
		}
	})
}

func TestPreferredCandidateKeepsItsPriorityAfterALostLock(t *testing.T) {
	inCluster(t, func(f *fixture) {
		const after = 5 * time.Second
		c := f.Client()
		preferred, _ := f.candidate(c, "preferred", func(ctx context.Context, _ int64) error {
			<-ctx.Done()
			return ctx.Err()
		}, WithPreference(1, after))
		standIn, _ := f.candidate(f.Client(), "stand-in", nil, WithPreference(0, after))
		c.Cut()
		if time.Sleep(20 * time.Second); !standIn.IsLeader() {
			f.Fatal("the stand-in does not lead")
		}
		c.Mend()
		if time.Sleep(after + 15*time.Second); !preferred.IsLeader() {
			f.Error("the preferred candidate does not lead again")
		}
	})
}

func TestWatchOfTheLeaderMarksAnOutdatedAnswer(t *testing.T) {
	inCluster(t, func(f *fixture) {
		var mu sync.Mutex
		var seen []string
		c := f.Client()
		f.background(func(ctx context.Context) error {
			for leader, err := range NewElection(c, "g").Watch(ctx) {
				mu.Lock()
				seen = append(seen, leader.ID+map[bool]string{true: "?"}[err != nil])
				mu.Unlock()
			}
			return ctx.Err()
		})
		time.Sleep(time.Second)
		_, stop := f.candidate(f.Client(), "a", nil)
		f.candidate(f.Client(), "b", nil)
		c.Cut()
		time.Sleep(20 * time.Second)
		stop()
		c.Mend()
		time.Sleep(30 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if got := slices.Compact(seen); !slices.Equal(got, []string{"", "a", "a?", "b"}) {
			f.Errorf("saw %q", got)
		}
	})
}

func BenchmarkIsLeader(b *testing.B) {
	f := newFixture(b)
	e, _ := f.candidate(f.Client(), "a", nil)
	testwait.Until(b, time.Minute, time.Millisecond, "it leads", e.IsLeader)
	b.ReportAllocs()
	for b.Loop() {
		e.IsLeader()
	}
}
