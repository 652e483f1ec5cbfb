package join

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// withoutJoin is arbitrated for instances that know nothing but the arbiter.
func withoutJoin(t *testing.T, instances int, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
		for _, i := range start(s.Deployment, instances) {
			s.grantsWithin(15*time.Second, i.Client())
		}
		s.remote = s.Dial()
		s.Settle()
		time.Sleep(time.Second)
		test(t, s)
	})
}

func TestInstancesFindEachOtherThroughTheRecord(t *testing.T) {
	for _, n := range []int{1, 3, testsize.Raced(2, 10)} {
		withoutJoin(t, n, func(t *testing.T, s *site) {
			held, stop := s.hold(s.remote, "kept", usualTTL), openLoop(t, s.remote)
			for _, old := range s.Instances() {
				s.Replace(old)
			}
			if finished, begun := stop(); finished != begun || held.Err() != nil {
				t.Errorf("%d of %d pieces of work have finished, and the holder has %v", finished, begun, held.Err())
			}
			s.beganBy(mandate.Bootstrap)
		})
	}
}

// With Kubernetes' defaults, new pods start when the old ones get their signal.
// Newcomers that start together all read the record before the first of them has written its application.
func TestNewcomersThatStartTogetherApplyInOneVisit(t *testing.T) {
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		s.Arbiter().Delay(2 * time.Millisecond)
		start(s.Deployment, 3)
		time.Sleep(200 * time.Millisecond)
		if applications := len(s.record().Admission.Applications); applications != 3 {
			t.Errorf("%d of three have applied for the secret", applications)
		}
	})
}

func TestVotersHandOverWithinFiveSecondsWithoutJoin(t *testing.T) {
	withoutJoin(t, 3, func(t *testing.T, s *site) {
		wait, begun := s.BeginStop(s.Instances()...), time.Now()
		start(s.Deployment, 3)
		if wait(); time.Since(begun) > 4*time.Second {
			t.Errorf("they took %v", time.Since(begun))
		}
		s.beganBy(mandate.Bootstrap)
	})
}

func TestSurvivorTakesOverBeforeNewcomersThatCannotAskIt(t *testing.T) {
	mostlyIdle(t)
	for survivor := range 2 {
		withoutJoin(t, 3, func(t *testing.T, s *site) {
			voters := s.Settle()
			s.Kill(voters[1-survivor], voters[2])
			s.grantsWithin(healTime, start(s.Deployment, 2)[0].Client())
			if began := s.record().Began; began.Instance != voters[survivor].Name() {
				t.Errorf("%+v", began)
			}
		})
	}
}

func TestSurvivorGetsTheSecretOfANewcomersTakeover(t *testing.T) {
	mostlyIdle(t)
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		old, before := s.Instances()[0], s.record().Admission.Fingerprint
		s.Arbiter().Cut(old)
		s.grantsWithin(healTime, s.Start("").Client())
		if bytes.Equal(s.record().Admission.Fingerprint, before) {
			t.Error("the newcomer has the old secret")
		}
		s.Arbiter().Heal()
		s.grantsWithin(20*time.Second, old.Client())
	})
}

func TestOnlyInstanceStopsAtOnceWithoutJoin(t *testing.T) {
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		begun := time.Now()
		if s.Stop(s.Instances()...); time.Since(begun) > 500*time.Millisecond {
			t.Errorf("it took %v to stop", time.Since(begun))
		}
		s.grantsWithin(8*time.Second, s.Start("").Client())
	})
}

func TestInstanceThatCannotReachTheClusterNamesTheAddress(t *testing.T) {
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		hidden := startHidden(s.Deployment, 1)[0]
		time.Sleep(15 * time.Second)
		s.says(s.health(hidden), `on host "i0001", but this instance cannot reach it at i0001.invalid:7101`)
		s.says(s.health(hidden), "set AdvertisePeer")
	})
}

// The outsider is a laptop with the service's database, or a real instance behind a partition.
func TestOutsiderTakesOverOnlyIfNobodyElseDoes(t *testing.T) {
	mostlyIdle(t)
	for name, c := range map[string]struct {
		end  func(*site, ...*testcluster.Instance)
		wait time.Duration
	}{
		"a graceful stop": {(*site).Stop, 2 * arbiterGrace},
		"a crash":         {(*site).Kill, 3*arbiterGrace + usualTTL},
	} {
		withoutJoin(t, 1, func(t *testing.T, s *site) {
			old, outsider := s.Instances()[0], startHidden(s.Deployment, 1)[0]
			time.Sleep(3 * arbiterGrace)
			c.end(s, old)
			time.Sleep(arbiterGrace)
			s.says(s.health(outsider), "lets other instances go first")
			fresh := s.Start("")
			s.Cut(fresh, outsider)
			if s.grantsWithin(healTime, fresh.Client()); s.record().Began.Instance != fresh.Name() {
				t.Fatalf("after %s: %+v", name, s.record().Began)
			}
			c.end(s, fresh)
			if took := s.grantsWithin(c.wait+5*time.Second, outsider.Client()); took < c.wait-5*time.Second {
				t.Errorf("after %s, it served after only %v", name, took)
			}
		})
	}
}

// The only instance needs no peer port, so a closed one shows only in a rollout.
func TestRolloutBehindAClosedPortWaitsAsLongAsItOverlaps(t *testing.T) {
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		old := s.Instances()[0]
		for range 2 {
			next := startHidden(s.Deployment, 1)[0]
			time.Sleep(arbiterGrace / 3)
			s.Stop(old)
			s.grantsWithin(arbiterGrace/3+5*time.Second, next.Client())
			s.beganBy(mandate.WasClosed)
			old = next
		}
	})
}

// Two batch programs run beside the service, and do not call Leave. If they got votes, their end would stop all locks.
func TestSeatGoesToTheReplacementInARollout(t *testing.T) {
	withoutJoin(t, 3, func(t *testing.T, s *site) {
		service, batch := s.Instances(), start(s.Deployment, 2)
		s.Settle()
		for range 2 {
			for n, old := range service {
				time.Sleep(1234 * time.Millisecond)
				service[n] = s.Replace(old)
				for _, voter := range s.Settle() {
					if slices.Contains(batch, voter) {
						t.Fatalf("the batch program %s has got the seat of %s", voter.Name(), old.Name())
					}
				}
			}
		}
	})
}
