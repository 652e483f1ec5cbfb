package join

import (
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// A drained node had the database, and all replicas but one. The long outage outlasts the mandates.
func TestStopDuringARestartOfTheDatabaseKeepsTheQuorum(t *testing.T) {
	mostlyIdle(t)
	for _, c := range []struct {
		instances, survivor int // the leader is first, and a non-member last
		outage              time.Duration
	}{{3, 0, 22 * time.Second}, {3, 2, 22 * time.Second}, {2, 1, 22 * time.Second}, {4, 3, 22 * time.Second}, {3, 1, arbiterGrace + 10*time.Second}} {
		withoutJoin(t, c.instances, func(t *testing.T, s *site) {
			all := s.Settle()
			for _, i := range s.Instances() {
				if !slices.Contains(all, i) {
					all = append(all, i)
				}
			}
			survivor := all[c.survivor].Client()
			held := s.hold(survivor, "kept", usualTTL)
			s.Arbiter().Down()
			stopped := s.BeginStop(slices.Delete(all, c.survivor, c.survivor+1)...)
			time.Sleep(c.outage)
			s.Arbiter().Heal()
			healed := time.Now()
			if stopped(); time.Since(healed) > 8*time.Second {
				t.Errorf("%+v: the stop has ended %v after the outage", c, time.Since(healed))
			}
			s.grantsWithin(2*time.Second, survivor)
			if s.beganBy(mandate.Bootstrap); c.outage < arbiterGrace && held.Err() != nil {
				t.Errorf("%+v: %v", c, held.Err())
			}
		})
	}
}

func TestStopWithoutTheDatabaseWaitsOnlyForAQuorumThatSomebodyNeeds(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	for stopping, limit := range map[int]time.Duration{1: 5 * time.Second, 2: 21*time.Second + arbiterGrace + 5*time.Second, 3: 25 * time.Second} {
		withoutJoin(t, 3, func(t *testing.T, s *site) {
			voters, begun := s.Settle(), time.Now()
			s.Arbiter().Down()
			if s.Stop(voters[:stopping]...); time.Since(begun) > limit {
				t.Errorf("%d of three have taken %v to stop", stopping, time.Since(begun))
			}
			s.Kill(s.Instances()...)
		})
	}
}

func TestReplicasThatAllStopWaitForNoSuccessor(t *testing.T) {
	testsize.FullOnly(t)
	for _, instances := range []int{2, 3, testsize.Raced(4, 6)} {
		withoutJoin(t, instances, func(t *testing.T, s *site) {
			s.Arbiter().Delay(2 * time.Millisecond)
			held := s.hold(s.remote, "kept", usualTTL)
			s.runsOnce("once", time.Hour)
			time.Sleep(time.Duration(testsize.Rand(t).Int64N(int64(3 * time.Second))))
			begun := time.Now()
			if s.Stop(s.Instances()...); time.Since(begun) >= time.Second {
				t.Errorf("%d replicas have taken %v to stop", instances, time.Since(begun))
			}
			s.Start("")
			s.servesWithin(10 * time.Second)
			if s.beganBy(mandate.WasClosed); s.runsOnce("once", time.Hour) || held.Err() != nil {
				t.Errorf("the work has run again, or the holder has %v", held.Err())
			}
		})
	}
}

// The newcomers have only applied for the secret, so no voter has heard from them yet.
func TestVotersThatAllStopWaitForSuccessorsThatHaveStarted(t *testing.T) {
	withoutJoin(t, 3, func(t *testing.T, s *site) {
		s.Arbiter().Delay(2 * time.Millisecond)
		time.Sleep(5 * time.Second)
		old, fresh := s.Instances(), start(s.Deployment, 3)
		time.Sleep(20 * time.Millisecond)
		s.Stop(old...)
		s.grantsWithin(time.Second, fresh[0].Client())
		s.beganBy(mandate.Bootstrap)
	})
}

// As long as one replica runs on, a rollout may bring successors, and three voters are safer than one.
func TestVotersStillWaitForSuccessorsBesideAReplicaThatRunsOn(t *testing.T) {
	withoutJoin(t, 3, func(t *testing.T, s *site) {
		begun := time.Now()
		if s.Stop(s.Settle()[:2]...); time.Since(begun) < 4*time.Second {
			t.Errorf("they have waited for only %v", time.Since(begun))
		}
	})
}
