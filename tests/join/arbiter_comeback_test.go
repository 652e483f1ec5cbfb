package join

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/testcluster"
)

func doNothing(context.Context, int64) error { return nil }

// locksAtStartup reports whether an instance gets a lock before its life ends.
func (s *site) locksAtStartup(i *testcluster.Instance, life time.Duration) bool {
	ctx, cancel := context.WithTimeout(s.t.Context(), life)
	defer cancel()
	if client.Do(ctx, i.Client(), "migration", doNothing) == nil {
		return true
	}
	<-ctx.Done()
	return false
}

func TestRestartLoopHeals(t *testing.T) {
	const life = 12 * time.Second
	fresh := func(s *site, _ *testcluster.Instance) *testcluster.Instance { return s.Start("") }
	for name, c := range map[string]struct {
		instances int
		failover  bool
		successor func(*site, *testcluster.Instance) *testcluster.Instance
	}{
		"new disks":                   {2, false, fresh},
		"new disks, another primary":  {1, true, fresh},
		"one of three keeps its disk": {3, false, (*site).Restart},
		"its disk, another primary":   {1, true, (*site).Restart},
	} {
		t.Run(name, func(t *testing.T) {
			withoutJoin(t, c.instances, func(t *testing.T, s *site) {
				last, killed := s.Settle()[0], time.Now()
				if s.Kill(s.Instances()...); c.failover {
					s.Arbiter().Backup()()
				}
				for last = c.successor(s, last); !s.locksAtStartup(last, life); last = c.successor(s, last) {
					if s.Kill(last); time.Since(killed) > (arbiterGrace+usualTTL)*4/3+2*life {
						t.Fatalf("no lock after %v", time.Since(killed))
					}
				}
				if took := time.Since(killed); took < arbiterGrace+usualTTL-3*time.Second {
					t.Errorf("it served after only %v", took)
				}
			})
		})
	}
}

func TestSuccessorsWaitLongerOnlyForLongTTLs(t *testing.T) {
	withoutJoin(t, 2, func(t *testing.T, s *site) {
		_, err := s.remote.Acquire(t.Context(), &client.AcquireRequest{LockID: "export", ClientID: "worker", TTL: 2 * time.Minute})
		check(t, err)
		s.Kill(s.Instances()...)
		begun, next := time.Now(), start(s.Deployment, 2)[0]
		s.grantsWithin(arbiterGrace+usualTTL+7*time.Second, next.Client())
		s.awaitLock(next.Client(), "export", 2*time.Minute)
		if late := time.Since(begun) - 2*time.Minute - arbiterGrace; late < 0 || late > 10*time.Second {
			t.Errorf("the long lease has ended %v late", late)
		}
	})
}

func TestRestartOfTheDatabaseDoesNotBeginTheWaitAgain(t *testing.T) {
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		s.Kill(s.Instances()...)
		next := s.Start("")
		time.Sleep(50 * time.Second)
		s.outage(func() {})
		s.grantsWithin(25*time.Second, next.Client())
	})
}

func TestRenewalSetsTheCountToZero(t *testing.T) {
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		s.Arbiter().Cut(s.Instances()...)
		startHidden(s.Deployment, 1)
		time.Sleep(15 * time.Second)
		counted := s.record().Count.Silence
		s.Arbiter().Heal()
		if time.Sleep(6 * time.Second); counted == 0 || s.record().Count != (mandate.Count{}) {
			t.Errorf("the count goes from %v to %+v", counted, s.record().Count)
		}
	})
}

// Its read and its write are further apart than the first writes of the count.
func TestCountLetsASlowLeaderRenew(t *testing.T) {
	mostlyIdle(t)
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		old := s.Instances()[0]
		held := s.hold(old.Client(), "invoice", usualTTL)
		s.Arbiter().Cut(old)
		startHidden(s.Deployment, 3)
		time.Sleep(8 * time.Second)
		s.Arbiter().Heal()
		clusterhooks.OfDeployment(s.Deployment).DelayArbiterFor(old.Name(), 3*time.Second)
		time.Sleep(arbiterGrace)
		s.keeps(held)
	})
}

func TestSurvivorFreesTheLocksInItsLog(t *testing.T) {
	withoutJoin(t, 3, func(t *testing.T, s *site) {
		once := func(c client.Client) bool {
			ran, err := client.Once(t.Context(), c, "report", 24*time.Hour, doNothing)
			check(t, err)
			return ran
		}
		once(s.remote)
		s.hold(s.remote, "exclusive", usualTTL)
		shared, err := client.Hold(t.Context(), s.remote, "shared", client.Shared())
		check(t, err)
		s.releaseAtEnd(shared)
		voters := s.Settle()
		s.Kill(voters...)
		survivor := s.Restart(voters[0])
		s.grantsWithin(healTime, survivor.Client())
		for _, lock := range []string{"exclusive", "shared"} {
			check(t, client.Do(t.Context(), survivor.Client(), lock, doNothing, client.NoWait()))
		}
		if once(survivor.Client()) {
			t.Error("finished work has run again")
		}
	})
}

// The old instance serves until its mandate ends, but has lost the arbiter and the others.
func TestWrongClocksAndRestoredRowsShortenNoWait(t *testing.T) {
	mostlyIdle(t)
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		hooks := clusterhooks.OfDeployment(s.Deployment)
		old, restore := s.Instances()[0], hooks.SnapshotArbiter()
		time.Sleep(2 * time.Minute)
		held := s.hold(old.Client(), "invoice", usualTTL)
		s.Arbiter().Cut(old)
		restore()
		next := startHidden(s.Deployment, 1)[0]
		hooks.SkewInstance(next.Name(), time.Hour)
		if s.awaitLock(next.Client(), "invoice", healTime); held.Err() == nil {
			t.Error("two holders")
		}
	})
}

// The restore outlasts the mandate, but not a long lease, which the restored record does not know.
func TestRestoredRowMakesNewcomersWaitForLongLeases(t *testing.T) {
	mostlyIdle(t)
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		old, restore := s.Instances()[0], clusterhooks.OfDeployment(s.Deployment).SnapshotArbiter()
		held := s.hold(old.Client(), "invoice", 4*time.Minute)
		s.Arbiter().Down()
		time.Sleep(arbiterGrace + time.Second)
		restore()
		s.Arbiter().Heal()
		newcomer := startHidden(s.Deployment, 1)[0]
		time.Sleep(20 * time.Second)
		s.Arbiter().Cut(old) // or it would take over first
		if s.awaitLock(newcomer.Client(), "invoice", 6*time.Minute); held.Err() == nil {
			t.Error("two holders")
		}
	})
}

// The backup was made while no cluster ran. The running instance does not reach the database, so it cannot repair the record.
func TestNewcomerDistrustsARecordBesideALaterGeneration(t *testing.T) {
	mostlyIdle(t)
	for name, end := range map[string]func(*site, ...*testcluster.Instance){"closed": (*site).Stop, "counted": (*site).Kill} {
		arbitrated(t, 1, func(t *testing.T, s *site) {
			snapshot := clusterhooks.OfDeployment(s.Deployment).SnapshotArbiter
			end(s, s.Instances()...)
			restore, running := snapshot(), s.Start("")
			if time.Sleep(55 * time.Second); name == "counted" {
				restore = snapshot()
			}
			held := s.awaitLock(running.Client(), "invoice", healTime)
			s.Arbiter().Cut(running)
			restore()
			if s.awaitLock(s.Start("").Client(), "invoice", healTime); held.Err() == nil {
				t.Errorf("%s: two holders", name)
			}
		})
	}
}

// Each instance sees another ID, as on the nodes of a database cluster that raftlock does not know.
func TestRolloutKeepsLocksIfInstancesSeeDifferentPrimaries(t *testing.T) {
	withoutJoin(t, 3, func(t *testing.T, s *site) {
		clusterhooks.OfDeployment(s.Deployment).SplitPrimary()
		held := s.hold(s.remote, "kept", usualTTL)
		for _, old := range s.Instances() {
			s.Replace(old)
		}
		s.keeps(held)
		s.beganBy(mandate.Bootstrap)
	})
}

func TestInstancesJoinTheClusterOfANewDatabase(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		withoutJoin(t, 2, func(t *testing.T, s *site) {
			s.Arbiter().Down()
			time.Sleep(healTime)
			if old := s.Instances(); restarts {
				s.Kill(old...)
				s.Restart(old[0])
				s.Restart(old[1])
			}
			old := s.Instances()
			s.Arbiter().Delete()
			s.Arbiter().Heal()
			s.Arbiter().Cut(old...)
			s.grantsWithin(15*time.Second, s.Start("").Client())
			s.Arbiter().Heal()
			for _, i := range old {
				s.grantsWithin(15*time.Second, i.Client())
			}
			s.Settle()
		})
	}
}

// One of a pair has gone on alone, and a failover loses that. The other restarts, so it has seen no request fail.
func TestRestartedVoterDoesNotTrustAPairInAPlainStore(t *testing.T) {
	mostlyIdle(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true})
		clusterhooks.OfDeployment(s.Deployment).HidePrimary()
		start(s.Deployment, 2)
		voters := s.Settle()
		s.Kill(voters[0])
		failOver := s.Arbiter().Backup()
		held := s.awaitLock(voters[1].Client(), "invoice", 15*time.Second)
		s.Arbiter().Cut(voters[1])
		failOver()
		s.Pause(voters[1])
		restarted := s.Restart(voters[0])
		s.Partition(voters[1])
		s.Resume(voters[1])
		if s.awaitLock(restarted.Client(), "invoice", healTime); held.Err() == nil {
			t.Error("two holders")
		}
	})
}

func TestOutageOfTheSamePrimaryCostsNoTakeover(t *testing.T) {
	mostlyIdle(t)
	withoutJoin(t, 2, func(t *testing.T, s *site) {
		voters := s.Settle()
		s.outage(func() { time.Sleep(time.Second); s.Kill(voters[0]) })
		s.grantsWithin(10*time.Second, voters[1].Client())
		s.beganBy(mandate.LastOfTwo)
	})
	withoutJoin(t, 5, func(t *testing.T, s *site) {
		voters := s.Settle()
		s.Arbiter().Down()
		time.Sleep(2 * arbiterGrace)
		s.Kill(voters[0])
		time.Sleep(2 * arbiterGrace)
		s.Arbiter().Heal()
		s.grantsWithin(10*time.Second, voters[1].Client())
		s.beganBy(mandate.Bootstrap)
	})
}

// A user's own store does not tell its primary.
func TestPlainStoreHealsByWatching(t *testing.T) {
	mostlyIdle(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
		clusterhooks.OfDeployment(s.Deployment).HidePrimary()
		start(s.Deployment, 2)
		voters := s.Settle()
		held := s.hold(voters[1].Client(), "kept", usualTTL)
		s.outage(func() {})
		s.keeps(held)
		s.Kill(voters[0])
		s.grantsWithin(10*time.Second, voters[1].Client())
		s.Kill(voters[1])
		time.Sleep(5 * time.Minute)
		if took := s.grantsWithin(healTime, s.Start("").Client()); took < arbiterGrace+usualTTL {
			t.Errorf("it served after only %v", took)
		}
	})
}

func TestCallWaitsWhileItsInstanceCountsDown(t *testing.T) {
	mostlyIdle(t)
	calls := map[string]func(context.Context, client.Client) error{
		"Do": func(ctx context.Context, c client.Client) error { return client.Do(ctx, c, "migration", doNothing) },
		"Once": func(ctx context.Context, c client.Client) error {
			_, err := client.Once(ctx, c, "report", time.Hour, doNothing)
			return err
		},
	}
	for name, call := range calls {
		for _, survives := range []bool{false, true} {
			withoutJoin(t, 3, func(t *testing.T, s *site) {
				voters := s.Settle()
				caller := voters[2]
				if s.Kill(voters[:2]...); !survives {
					s.Kill(caller)
					caller = start(s.Deployment, 2)[0]
				}
				if err := call(t.Context(), caller.Client()); err != nil {
					t.Errorf("%s in a survivor (%v): %v", name, survives, err)
				}
			})
		}
	}
}

func TestCallGivesUpWithoutACountdown(t *testing.T) {
	mostlyIdle(t)
	for name, c := range map[string]struct {
		fault   func(*site)
		options []client.HoldOption
	}{
		"NoWait":             {func(s *site) { s.Kill(s.Instances()...) }, []client.HoldOption{client.NoWait()}},
		"a failing database": {func(s *site) { s.Kill(s.Instances()...); s.Arbiter().Down() }, nil},
		"a living cluster":   {func(*site) {}, nil},
	} {
		withoutJoin(t, 1, func(t *testing.T, s *site) {
			c.fault(s)
			begun := time.Now()
			err := client.Do(t.Context(), startHidden(s.Deployment, 1)[0].Client(), "migration", doNothing, c.options...)
			if !errors.Is(err, client.ErrUnavailable) || time.Since(begun) > 35*time.Second {
				t.Errorf("%s: after %v, %v", name, time.Since(begun), err)
			}
		})
	}
}

func TestInstancesThatYieldToEachOtherHeal(t *testing.T) {
	mostlyIdle(t)
	t.Run("an old voter and a newcomer on a closed record", func(t *testing.T) {
		arbitrated(t, 2, func(t *testing.T, s *site) {
			voters := s.Settle()
			s.Kill(voters[1])
			s.grantsWithin(15*time.Second, voters[0].Client())
			s.Stop(voters[0])
			s.Restart(voters[1])
			s.grantsWithin(healTime, s.Start("").Client())
			s.Settle()
		})
	})
	t.Run("a newcomer after a long refresh", func(t *testing.T) {
		for range 3 { // the order depends on random IDs
			arbitrated(t, 2, func(t *testing.T, s *site) {
				s.Arbiter().Down()
				time.Sleep(arbiterGrace)
				s.rewrite(func(r *mandate.Record) { r.ID, r.Cluster, r.Writer = r.ID+1, r.Cluster+1, "elsewhere.invalid:7101" }, nil)
				s.Arbiter().Heal()
				time.Sleep(5 * time.Second)
				s.grantsWithin(arbiterGrace+healTime, s.Start("").Client())
				s.Settle()
			})
		}
	})
	t.Run("voters with directories on a dump without the record", func(t *testing.T) {
		withoutJoin(t, 3, func(t *testing.T, s *site) {
			old := s.Instances()
			s.Kill(old...)
			s.Arbiter().Delete()
			for _, i := range old {
				s.Restart(i)
			}
			s.grantsWithin(healTime, s.Instances()[0].Client())
			s.Settle()
		})
	})
}
