package join

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// That is what the manual tells a batch program, and a developer's machine.
func TestInstanceThatLeavesAtItsStartGetsTheSecret(t *testing.T) {
	mostlyIdle(t)
	for _, voters := range []int{1, 3} {
		withoutJoin(t, voters, func(t *testing.T, s *site) {
			old, batch := s.Instances(), s.Start("")
			batch.Leave()
			s.runsOnceAt(batch, "import")
			if len(s.Settle()) != voters || batch.Role() != "client" {
				t.Errorf("it is a %s", batch.Role())
			}

			// It never takes over, and applies again for the secret of the instance that does.
			s.Kill(old...)
			time.Sleep(2 * healTime)
			s.beganBy(mandate.Bootstrap)
			s.Start("")
			s.grantsWithin(healTime, batch.Client())
		})
	}
}

// With Join, the instances ask each other who goes first. Their IDs are random, so it takes several that have left.
func TestInstancesThatLeaveFirstHoldUpNoBootstrap(t *testing.T) {
	for _, withoutJoin := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: withoutJoin})
			programs := start(s.Deployment, 8)
			for _, batch := range programs {
				batch.Leave()
			}
			time.Sleep(10 * time.Second)
			s.Start("")
			s.grantsWithin(20*time.Second, programs[0].Client())
		})
	}
}

// awaitReady returns how long it took until all instances were ready.
func (s *site) awaitReady(limit time.Duration) time.Duration {
	s.t.Helper()
	begun, timeout := time.Now(), time.After(limit)
	for _, i := range s.Instances() {
		select {
		case <-i.Ready():
		case <-timeout:
			s.t.Fatalf("%s is not ready after %v: %v", i.Name(), limit, i.Probe(s.t.Context()))
		}
	}
	return time.Since(begun)
}

func TestCrowdOfNewcomersGetsIn(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	withoutJoin(t, 3, func(t *testing.T, s *site) {
		start(s.Deployment, testsize.Pick(150, 300))
		t.Log(s.awaitReady(time.Minute))
		s.beganBy(mandate.Bootstrap)
	})
}

func TestLongCrowdComesBackAfterACrash(t *testing.T) {
	testsize.LongOnly(t)
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		s.Kill(s.Instances()...)
		start(s.Deployment, 300)
		t.Log(s.awaitReady(arbiterGrace + usualTTL + time.Minute))
	})
}

// Only one application is written in the time of a statement, and each makes a renewal fail.
func TestCrowdOnASlowDatabaseEndsNoMandate(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		held := s.hold(s.remote, "kept", 3*time.Second)
		s.Arbiter().Delay(time.Second)
		for range 30 {
			s.Start("")
			time.Sleep(37 * time.Millisecond)
		}
		t.Log(s.awaitReady(4 * time.Minute))
		check(t, held.Err())
		s.beganBy(mandate.Bootstrap)
	})
}

// runsOnceAt makes a single call with the default options.
func (s *site) runsOnceAt(i *testcluster.Instance, name string) {
	s.t.Helper()
	if ran, err := client.Once(s.t.Context(), i.Client(), name, time.Hour, doNothing); err != nil || !ran {
		s.t.Fatalf("ran: %v; %v", ran, err)
	}
}
