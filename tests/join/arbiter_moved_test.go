package join

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// Each restart has a new address, as a pod of a StatefulSet does. The grace period is the default.
func TestVotersWithTheirLogsFindEachOtherAtNewAddresses(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	for _, c := range []struct {
		voters, back int
		apart        time.Duration
		namesPrimary bool
	}{{3, 3, 0, true}, {3, 2, 20 * time.Second, true}, {5, 3, time.Second, true}, {3, 3, time.Second, false}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &site{t: t, Deployment: testcluster.NewDeployment(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true, Voters: c.voters})}
				if s.Arbiter().Delay(20 * time.Millisecond); !c.namesPrimary {
					clusterhooks.OfDeployment(s.Deployment).HidePrimary()
				}
				start(s.Deployment, c.voters)
				old := s.Settle()
				time.Sleep(5 * time.Second)
				s.Kill(old...)
				for _, i := range old[:c.back] {
					time.Sleep(c.apart)
					s.Restart(i)
				}
				s.Start("")
				begun := time.Now()
				for _, i := range s.Instances()[:c.back] {
					s.grantsWithin(20*time.Second-time.Since(begun), i.Client())
				}
				s.grantsWithin(10*time.Second, s.Instances()[c.back].Client())
				s.beganBy(mandate.Bootstrap)
			})
		})
	}
}

func TestMinorityWithLogsStillWaitsAtNewAddresses(t *testing.T) {
	mostlyIdle(t)
	withoutJoin(t, 3, func(t *testing.T, s *site) {
		old := s.Settle()
		s.Kill(old...)
		back := s.Restart(old[0])
		s.RestartEmpty(old[1])
		s.RestartEmpty(old[2])
		if took := s.grantsWithin(healTime, back.Client()); took < arbiterGrace+usualTTL {
			t.Errorf("it serves after only %v", took)
		}
	})
}

// returnWithLogs kills all instances, and starts them at new addresses. Without further faults, they need no takeover.
// Otherwise the quorum forms at about the time of one, which a newcomer behind a partition may win.
func (u *unattended) returnWithLogs() {
	voters, s := len(u.Settle()), site{Deployment: u.Deployment, t: u.t}
	time.Sleep(shortGrace / 2)
	old, generation := u.Instances(), s.record().Generation
	u.end(u.Kill, old...)
	races := u.dice.IntN(2) == 0
	if races {
		u.adopt(u.Start(""))
		time.Sleep(shortGrace/2 + time.Duration(u.dice.Int64N(int64(shortGrace))))
	}
	hidden := u.Instances()
	for _, i := range old {
		u.adopt(u.Restart(i))
	}
	if races {
		u.Partition(hidden...)
	}
	time.Sleep(shortGrace + shortTTL + 2*time.Second)
	if tookOver := s.record().Generation != generation; tookOver && !races && voters > 2 {
		u.t.Fatalf("%d voters with their logs have needed a takeover: %+v", voters, s.record().Began)
	}
	u.Heal()
	u.end(u.Stop, hidden...)
}
