package join

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/serve/verdict"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

const (
	arbiterGrace, usualTTL = 30 * time.Second, 30 * time.Second
	// healTime is how long a cluster may take to serve again after it has lost its quorum.
	healTime = arbiterGrace + usualTTL + 25*time.Second
)

// site is a deployment with an arbiter, and a remote client that lives as long as the test.
type site struct {
	*testcluster.Deployment
	t      *testing.T
	remote client.Client
	token  int64 // the last one of grantsWithin
}

func newSite(t *testing.T, cfg testcluster.DeploymentConfig) *site {
	cfg.ArbiterGrace = arbiterGrace
	return &site{Deployment: testcluster.NewDeployment(t, cfg), t: t}
}

// arbitrated runs a test on a cluster that has bootstrapped itself.
func arbitrated(t *testing.T, instances int, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true})
		start(s.Deployment, instances)
		s.remote = s.Dial()
		s.servesWithin(20 * time.Second)
		s.Settle()
		time.Sleep(time.Second)
		test(t, s)
	})
}

// startHidden starts instances that never reach the running ones. Those are frozen until the partition stands.
func startHidden(d *testcluster.Deployment, n int) []*testcluster.Instance {
	old := d.Instances()
	for _, i := range old {
		d.Pause(i)
		defer d.Resume(i)
	}
	hidden := start(d, n)
	d.Partition(old...)
	return hidden
}

// mostlyIdle skips a test in "make race". Minutes of heartbeats are slow there, and the simulation runs the same code.
func mostlyIdle(t *testing.T) {
	if testsize.Raced(true, false) {
		t.Skip("too slow for a short run under the race detector")
	}
}

// grantsWithin takes a new lock, and checks that its token is the highest so far.
func (s *site) grantsWithin(limit time.Duration, c client.Client) (took time.Duration) {
	s.t.Helper()
	begun := time.Now()
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	defer cancel()
	for try := 0; ; try++ {
		attempt, stop := context.WithTimeout(ctx, 3*time.Second)
		held, err := client.Hold(attempt, c, fmt.Sprint("probe/", s.token, "/", try))
		stop()
		if err == nil {
			if held.Token() <= s.token {
				s.t.Fatalf("token %d follows %d", held.Token(), s.token)
			}
			s.token = held.Token()
			check(s.t, held.Release(s.t.Context()))
			return time.Since(begun)
		}
		if time.Sleep(200 * time.Millisecond); ctx.Err() != nil {
			s.t.Fatalf("no lock within %v: %v", limit, err)
		}
	}
}

func (s *site) servesWithin(limit time.Duration) time.Duration {
	s.t.Helper()
	return s.grantsWithin(limit, s.remote)
}

func (s *site) hold(c client.Client, lock string, ttl time.Duration) *client.Held {
	s.t.Helper()
	held, err := client.Hold(s.t.Context(), c, lock, client.WithTTL(ttl))
	check(s.t, err)
	s.releaseAtEnd(held)
	return held
}

func (s *site) releaseAtEnd(held *client.Held) {
	s.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = held.Release(ctx) // it may be lost
	})
}

// awaitLock is hold, also while the cluster does not serve.
func (s *site) awaitLock(c client.Client, lock string, limit time.Duration) *client.Held {
	s.t.Helper()
	for begun := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		held, err := client.Hold(s.t.Context(), c, lock, client.WithWait(5*time.Second))
		if err == nil {
			s.releaseAtEnd(held)
			return held
		}
		if time.Since(begun) > limit {
			s.t.Fatalf("no lock %q within %v: %v", lock, limit, err)
		}
	}
}

// keeps checks that a holder can go on renewing.
func (s *site) keeps(held *client.Held) {
	s.t.Helper()
	if time.Sleep(usualTTL + time.Second); held.Err() != nil {
		s.t.Fatalf("the lock is lost: %v", held.Err())
	}
}

func (s *site) record() *mandate.Record {
	s.t.Helper()
	data, _, err := s.Arbiter().Store().Load(s.t.Context())
	check(s.t, err)
	r, err := mandate.OpenRecord(data, nil)
	if check(s.t, err); r == nil {
		s.t.Fatal("there is no record")
	}
	return r
}

func (s *site) rewrite(change func(*mandate.Record), sign mandate.Signer) {
	s.t.Helper()
	synctest.Wait()
	r := s.record()
	change(r)
	data, err := r.Seal(sign)
	check(s.t, err)
	_, version, err := s.Arbiter().Store().Load(s.t.Context())
	check(s.t, errors.Join(err, s.Arbiter().Store().Swap(s.t.Context(), version, data)))
}

func (s *site) beganBy(want mandate.TakeoverReason) {
	s.t.Helper()
	if got := s.record().Began.Reason; got != want {
		s.t.Fatalf("the generation began by %q, want %q", got, want)
	}
}

func (s *site) health(i *testcluster.Instance) string {
	if err := i.Probe(s.t.Context()); err != nil { // the client of a non-member would ask the voters
		return err.Error()
	}
	health, err := i.Client().Health(s.t.Context(), &client.HealthRequest{})
	if err != nil {
		return err.Error()
	}
	return health.Message
}

func (s *site) says(text, want string) {
	s.t.Helper()
	if !strings.Contains(text, want) {
		s.t.Fatalf("%q lacks %q", text, want)
	}
}

func TestArbiterBootstrapsAnyNumberOfInstances(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	for _, n := range []int{1, 2, 3, 10} {
		arbitrated(t, n, func(t *testing.T, s *site) {
			if s.beganBy(mandate.Bootstrap); len(s.Settle()) != min(n, 3) {
				t.Errorf("%d instances have %d voters", n, len(s.Settle()))
			}
			for _, i := range s.Instances() {
				check(t, i.Probe(t.Context()))
				if left := i.Metrics(t.Context()).Instance.Arbiter.MandateLeft; (left > 0) != (i.Role() == "voter") {
					t.Errorf("a %s has a mandate of %v", i.Role(), left)
				}
			}
		})
	}
}

func TestSurvivorOfAPairKeepsItsLocks(t *testing.T) {
	for victim := range 2 {
		arbitrated(t, 2, func(t *testing.T, s *site) {
			voters := s.Settle()
			if m := voters[0].Metrics(t.Context()).Instance; !m.Arbiter.Paired || m.FailureTolerance != 1 {
				t.Errorf("a pair reports %+v, %+v", m, m.Arbiter)
			}
			own, remote := s.hold(voters[1-victim].Client(), "own", usualTTL), s.hold(s.remote, "remote", usualTTL)
			time.Sleep(9 * time.Second) // just before a renewal
			s.Kill(voters[victim])
			s.servesWithin(15 * time.Second)
			s.beganBy(mandate.LastOfTwo)
			time.Sleep(usualTTL) // so the holders have needed a renewal
			s.keeps(own)
			s.keeps(remote)
			s.Start("")
			s.Settle()
		})
	}
}

// The call reaches only the leader's log, which the takeover keeps.
func TestRetryFindsItsGrantAfterAPairsTakeover(t *testing.T) {
	arbitrated(t, 2, func(t *testing.T, s *site) {
		voters := s.Settle()
		s.Kill(voters[1])
		killed := time.Now()
		check(t, client.Do(t.Context(), voters[0].Client(), "free", func(context.Context, int64) error { return nil }, client.NoWait()))
		if took := time.Since(killed); took > 15*time.Second {
			t.Errorf("a free lock took %v", took)
		}
		s.beganBy(mandate.LastOfTwo)
	})
}

func TestPairHoldsAsSoonAsItIsReported(t *testing.T) {
	for range testsize.Pick(3, 30) {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, testcluster.DeploymentConfig{Arbiter: true})
			both := start(s.Deployment, 2)
			leader := -1
			for begun := time.Now(); leader < 0 && time.Since(begun) < time.Minute; time.Sleep(10 * time.Millisecond) {
				leader = slices.IndexFunc(both, func(i *testcluster.Instance) bool {
					m := i.Metrics(t.Context())
					return m.Raft.IsLeader && m.Instance.Arbiter.Paired
				})
			}
			s.Kill(both[leader])
			s.grantsWithin(15*time.Second, both[1-leader].Client())
		})
	}
}

// Other builds parse these notes, so their texts must stay.
func TestStatusShowsTheMandateAndThePair(t *testing.T) {
	for _, n := range []int{1, 2} {
		arbitrated(t, n, func(t *testing.T, s *site) {
			status, err := s.Settle()[0].Client().GetStatus(t.Context(), &client.GetStatusRequest{IncludeMembers: true})
			check(t, err)
			s.says(status.Health.Message, "; the arbiter's mandate lasts another ")
			v := verdict.Judge(verdict.Witness{Status: status})
			if v.Paired != (n == 2) || v.MandateLeft < arbiterGrace*3/4 || strings.Contains(status.Health.Message, "; with fewer than three voters") == v.Paired {
				t.Errorf("%d voters: %+v", n, v)
			}
		})
	}
}

func TestOneSideOfAPartitionedPairServes(t *testing.T) {
	arbitrated(t, 2, func(t *testing.T, s *site) {
		voters := s.Settle()
		s.Partition(voters[0])
		time.Sleep(15 * time.Second)
		for range 4 { // the other side must not take over later, either
			serving := slices.DeleteFunc(slices.Clone(voters), func(i *testcluster.Instance) bool { return i.Probe(t.Context()) != nil })
			if len(serving) != 1 {
				t.Fatalf("%d sides serve", len(serving))
			}
			s.grantsWithin(time.Second, serving[0].Client())
			s.servesWithin(10 * time.Second)
			time.Sleep(arbiterGrace)
		}
		s.Heal()
		s.Settle()
		s.beganBy(mandate.LastOfTwo)
	})
}

func TestPairKeepsTheRestOfAnEarlierPause(t *testing.T) {
	mostlyIdle(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, InitPause: 2 * time.Minute})
		start(s.Deployment, 2)
		s.remote = s.Dial()
		voters := s.Settle()
		time.Sleep(time.Second)
		s.Kill(voters[0])
		if took := s.servesWithin(3 * time.Minute); took < 110*time.Second {
			t.Errorf("it served after %v", took)
		}
		s.beganBy(mandate.LastOfTwo)
	})
}

// Otherwise the stale one of the former pair could go on alone, without the latest grants.
func TestVotersOfAPairDoNotChangeWithoutTheArbiter(t *testing.T) {
	arbitrated(t, 2, func(t *testing.T, s *site) {
		voters := s.Settle()
		s.Arbiter().Cut(voters[0])
		third := s.Start("")
		if time.Sleep(arbiterGrace / 2); third.Role() != "learner" {
			t.Fatalf("the third instance is a %s, while the record has the pair %v", third.Role(), s.record().Pair)
		}
		s.Arbiter().Heal()
		if s.Settle(); s.record().Pair != (mandate.Pair{}) {
			t.Error("three voters are recorded as a pair")
		}
	})
}

func TestClusterHealsAfterItsQuorumIsKilled(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	for _, killed := range []int{2, 3} {
		arbitrated(t, 3, func(t *testing.T, s *site) {
			voters := s.Settle()
			s.Kill(voters[:killed]...)
			start(s.Deployment, killed)
			if took := s.servesWithin(healTime); took < arbiterGrace+usualTTL-5*time.Second {
				t.Errorf("it served after only %v", took)
			}
			s.beganBy(mandate.Abandoned)
			if began := s.record().Began; began.FromLog != (killed == 2) || killed == 2 && began.Instance != voters[2].Name() {
				t.Errorf("after %d were killed: %+v", killed, began)
			}
			s.says(s.health(s.Settle()[0]), "may have lost")
		})
	}
}

func TestScaleToZeroAndBack(t *testing.T) {
	for _, n := range []int{1, 2, 3} {
		arbitrated(t, n, func(t *testing.T, s *site) {
			for range 2 {
				begun := time.Now()
				if s.Stop(s.Instances()...); time.Since(begun) > 9*time.Second {
					t.Errorf("%d instances took %v to stop", n, time.Since(begun))
				}
				time.Sleep(time.Minute)
				start(s.Deployment, n)
				s.servesWithin(15 * time.Second)
				s.beganBy(mandate.WasClosed)
				s.Settle()
			}
		})
	}
}

func TestStartAfterAStopWaitsForLeasesThatMayRun(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		held := s.hold(s.remote, "long", 3*time.Minute)
		s.Stop(s.Instances()...)
		s.rewrite(func(r *mandate.Record) { r.Closed.Grants = nil }, nil) // as if they had not fit
		s.Start("")
		s.servesWithin(5 * time.Second)
		if s.awaitLock(s.remote, "long", 4*time.Minute); held.Err() == nil {
			t.Error("a lock was granted while an unknown lease ran")
		}
	})
}

// The old cluster still has its quorum and its holders, but has lost the arbiter.
func TestHiddenClusterStopsBeforeItsSuccessorServes(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	for _, ttl := range []time.Duration{usualTTL, 3 * time.Minute} {
		arbitrated(t, 3, func(t *testing.T, s *site) {
			old := s.Settle()
			held := s.hold(old[1].Client(), "contended", ttl)
			s.Arbiter().Cut(old...)
			fresh := startHidden(s.Deployment, 3)
			s.grantsWithin(healTime, fresh[0].Client())
			if next := s.awaitLock(fresh[1].Client(), "contended", ttl); held.Err() == nil || next.Token() <= held.Token() {
				t.Fatalf("tokens %d and %d; the old holder has %v", held.Token(), next.Token(), held.Err())
			}
			s.says(s.health(old[0]), "cannot use the arbiter")
			s.servesWithin(15 * time.Second)
			s.Heal()
			s.Arbiter().Heal()
			s.Settle()
			s.grantsWithin(10*time.Second, old[0].Client())
		})
	}
}

func TestTokensRiseAfterTheClocksWereFarAhead(t *testing.T) {
	arbitrated(t, 1, func(t *testing.T, s *site) {
		s.Stop(s.Instances()...)
		s.token = time.Now().AddDate(10, 0, 0).UnixMicro()
		s.rewrite(func(r *mandate.Record) { r.Tokens = s.token }, nil)
		for _, end := range []func(...*testcluster.Instance){s.Stop, s.Kill, s.Stop} {
			s.Start("")
			s.servesWithin(healTime)
			end(s.Instances()...)
		}
		if lead := time.Until(time.UnixMicro(s.token).AddDate(-10, 0, 0)); lead > time.Hour {
			t.Errorf("three starts have used up %v of tokens", lead)
		}
	})
}

func TestFinishedWorkOutlivesAllInstances(t *testing.T) {
	for _, graceful := range []bool{true, false} {
		arbitrated(t, 3, func(t *testing.T, s *site) {
			runs := map[string]int{}
			work := func(ctx context.Context, c client.Client) {
				ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
				defer cancel()
				_, err := client.Once(ctx, c, "once", 24*time.Hour, func(context.Context, int64) error { runs["once"]++; return nil })
				check(t, err)
				_ = schedule.Run(ctx, c, "job", "* * * * *", func(context.Context, time.Time, int64) error { runs["job"]++; return nil }) // until ctx ends
			}
			time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(58 * time.Second)))
			work(t.Context(), s.remote)
			check(t, schedule.Pause(t.Context(), s.remote, "job"))
			if graceful {
				s.Stop(s.Instances()...)
			} else {
				s.Kill(s.Instances()...)
			}
			time.Sleep(2 * time.Minute)
			start(s.Deployment, 2)
			s.servesWithin(healTime) // so no record has made the pause longer
			work(t.Context(), s.remote)
			attempts, err := schedule.History(t.Context(), s.remote, "job")
			if err != nil || len(attempts) != 1 || runs["once"] != 1 || runs["job"] != 1 {
				t.Errorf("graceful %v: runs %v, history %v, %v", graceful, runs, attempts, err)
			}
		})
	}
}

// The survivor was cut off before the work was done, so only the arbiter knows of it.
func TestTakeoverAddsFinishedWorkToAStaleLog(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 3, func(t *testing.T, s *site) {
		voters := s.Settle()
		once := func(c client.Client) bool {
			ran, err := client.Once(t.Context(), c, "once", 24*time.Hour, func(context.Context, int64) error { return nil })
			check(t, err)
			return ran
		}
		s.Partition(voters[2])
		once(voters[0].Client())
		s.Kill(voters[:2]...)
		if s.servesWithin(healTime); !s.record().Began.FromLog || once(s.remote) {
			t.Errorf("the work has run again after %+v", s.record().Began)
		}
	})
}

func TestManualRecoveryBeginsAGeneration(t *testing.T) {
	arbitrated(t, 3, func(t *testing.T, s *site) {
		voters := s.Settle()
		s.Kill(voters[:2]...)
		time.Sleep(4 * time.Second)
		check(t, voters[2].Recover(t.Context(), 0, false, voters[:2]...))
		s.servesWithin(5 * time.Second)
		s.beganBy(mandate.Manual)
		s.Restart(voters[0])
		s.Restart(voters[1])
		s.Settle()
		s.servesWithin(5 * time.Second)
		s.beganBy(mandate.Manual)
	})
}

func TestManualRecoveryOfEmptyInstancesSkipsTheGracePeriod(t *testing.T) {
	arbitrated(t, 2, func(t *testing.T, s *site) {
		gone := s.Instances()
		s.Kill(gone...)
		fresh, begun := start(s.Deployment, 2), time.Now()
		time.Sleep(time.Second)
		check(t, fresh[0].Recover(t.Context(), 0, true, gone...))
		s.servesWithin(15*time.Second - time.Since(begun))
		s.beganBy(mandate.Manual)
	})
}

// Nobody could mark the record as off then, so the first instance with the setting must.
func TestArbiterReturnsToAClusterThatWasRecoveredWithoutIt(t *testing.T) {
	arbitrated(t, 1, func(t *testing.T, s *site) {
		gone := s.Instances()
		s.Arbiter().Down()
		s.UseArbiter(false)
		without := s.StartEphemeral("")
		time.Sleep(3 * time.Second)
		s.Kill(gone...)
		time.Sleep(4 * time.Second)
		check(t, without.Recover(t.Context(), 0, true, gone...))
		s.Arbiter().Heal()
		s.UseArbiter(true)
		newcomer := s.Start("")
		s.Settle()
		s.Partition(newcomer)
		time.Sleep(healTime)
		s.says(s.health(newcomer), "the arbiter is off")
		s.Heal()
		s.Settle()
		held := s.hold(s.remote, "kept", usualTTL)
		s.Stop(without)
		if s.keeps(held); s.record().Off {
			t.Error("the arbiter is still off")
		}
	})
}

func TestSecondInstanceMayDieAtAnyMoment(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		only := s.Instances()[0]
		held := s.hold(only.Client(), "kept", usualTTL)
		for lifetime := time.Duration(0); lifetime < 1500*time.Millisecond; lifetime += testsize.Pick(110*time.Millisecond, 23*time.Millisecond) {
			second := s.Start("")
			time.Sleep(lifetime)
			s.Kill(second)
			s.grantsWithin(15*time.Second, only.Client())
			time.Sleep(4 * time.Second)
		}
		check(t, held.Err())
	})
}

func TestSecondInstanceToleratesAFailureAsSoonAsItIsReady(t *testing.T) {
	arbitrated(t, 1, func(t *testing.T, s *site) {
		for try := range testsize.Pick(4, 20) {
			time.Sleep(5*time.Second + time.Duration(try)*37*time.Millisecond)
			first, second := s.Instances()[0], s.Start("")
			<-second.Ready()
			s.Kill(first)
			s.grantsWithin(15*time.Second, second.Client())
		}
	})
}

func TestTwoInstancesTolerateAFailureAfterAThirdHasDied(t *testing.T) {
	arbitrated(t, 3, func(t *testing.T, s *site) {
		voters := s.Settle()
		held := s.hold(s.remote, "kept", usualTTL)
		s.Kill(voters[2])
		time.Sleep(15 * time.Second)
		s.Kill(voters[0])
		s.servesWithin(15 * time.Second)
		s.keeps(held)
	})
}

func TestTokensDoNotOutrunTheClock(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		for _, end := range []func(...*testcluster.Instance){s.Stop, s.Stop, s.Kill, s.Stop, s.Kill, s.Kill, s.Stop} {
			end(s.Instances()...)
			s.grantsWithin(healTime, s.Start("").Client())
		}
		s.Stop(s.Instances()...)
		s.Arbiter().Delete()
		s.grantsWithin(20*time.Second, s.Start("").Client())
	})
}

func TestNewcomerDoesNotBootstrapBesideASilentAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{})
		startEphemeral(s.Deployment, 3)
		check(t, s.Init(0))
		s.UseArbiter(true)
		fresh := startHidden(s.Deployment, 1)[0]
		time.Sleep(healTime)
		s.says(s.health(fresh), "has not answered")
	})
}
