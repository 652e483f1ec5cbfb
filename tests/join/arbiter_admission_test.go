package join

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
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

func TestInstanceThatLeavesBeforeTheBootstrapGetsTheSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
		batch := s.Start("")
		batch.Leave()
		time.Sleep(20 * time.Second)
		s.Start("")
		s.grantsWithin(20*time.Second, batch.Client())
	})
}

// runsOnceAt makes a single call with the default options.
func (s *site) runsOnceAt(i *testcluster.Instance, name string) {
	s.t.Helper()
	if ran, err := client.Once(s.t.Context(), i.Client(), name, time.Hour, doNothing); err != nil || !ran {
		s.t.Fatalf("ran: %v; %v", ran, err)
	}
}
