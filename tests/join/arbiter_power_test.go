package join

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// rebootAll returns the instances that start after a power cut.
func (s *site) rebootAll(instances ...*testcluster.Instance) (next []*testcluster.Instance) {
	s.CutPower(instances...)
	for _, i := range instances {
		next = append(next, s.Restart(i))
	}
	return next
}

func TestPowerCutGivesNoLockASecondHolder(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	for _, c := range []struct {
		instances, cut int
		keepsLocks     bool
	}{{2, 1, true}, {3, 1, true}, {1, 1, false}, {2, 2, false}, {3, 2, false}, {3, 3, false}} {
		t.Run(fmt.Sprint(c.cut, " of ", c.instances), func(t *testing.T) {
			t.Parallel()
			arbitrated(t, c.instances, func(t *testing.T, s *site) {
				held, err := client.Hold(t.Context(), s.remote, "held")
				if err != nil {
					t.Fatal(err)
				}
				defer held.Release(t.Context()) // it may be lost
				next, limit := s.rebootAll(s.Settle()[:c.cut]...), healTime
				if c.keepsLocks {
					limit = 15 * time.Second
				}
				s.grantsWithin(limit, next[0].Client())
				s.Settle()
				_, err = next[0].Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "held", ClientID: "second"})
				if isHeld := errors.Is(err, client.ErrLockHeld); isHeld != c.keepsLocks || isHeld != (held.Err() == nil) {
					t.Errorf("its holder has %v, and a second one %v", held.Err(), err)
				}
			})
		})
	}
}

// The instances cannot mark the record as closed, so the next ones need their logs.
func TestVotersThatStopWithoutTheirArbiterNeedNoTakeover(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 3, func(t *testing.T, s *site) {
		all := s.Instances()
		s.Arbiter().Down()
		s.Stop(all...)
		for _, i := range all {
			s.Restart(i)
		}
		s.Arbiter().Heal()
		s.grantsWithin(10*time.Second, s.Instances()[0].Client())
	})
}
