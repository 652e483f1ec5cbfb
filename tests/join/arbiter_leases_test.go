package join

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

func TestLongTTLStopsOnlyItsOwnName(t *testing.T) {
	mostlyIdle(t)
	for _, killed := range []int{2, 3} {
		arbitrated(t, 3, func(t *testing.T, s *site) {
			voters := s.Settle()
			for _, lock := range []string{"export; nightly", "import"} {
				_, err := s.remote.Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "worker", TTL: 24 * time.Hour})
				check(t, err)
			}
			s.Kill(voters[:killed]...)
			start(s.Deployment, killed)
			s.servesWithin(healTime)
			s.says(s.health(s.Settle()[0]), `release them by force: "export;\x20nightly" for 23h59m`)
			for _, id := range []string{"other", "worker", input.TakeoverOwner} {
				if _, err := s.remote.Acquire(t.Context(), &client.AcquireRequest{LockID: "import", ClientID: id}); !errors.Is(err, client.ErrLockHeld) {
					t.Fatalf("%s has %v", id, err)
				}
			}

			// It also outlasts the next takeover.
			s.Kill(s.Instances()...)
			s.Start("")
			s.servesWithin(healTime)
			info, err := s.remote.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "import"})
			check(t, err)
			_, err = s.remote.Release(t.Context(), &client.ReleaseRequest{LockID: "import", ClientID: info.OwnerID, Version: info.Version})
			check(t, err)
		})
	}
}

func TestManyLongTTLsFallBackToOneBound(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		use := func(lock string, ttl time.Duration) { check(t, s.hold(s.remote, lock, ttl).Release(t.Context())) }
		use("export", 24*time.Hour)
		before := s.Arbiter().Requests()
		for n := range 10 * fsm.MaxNamedLeases {
			use(fmt.Sprint("order/", n), 2*time.Minute)
		}
		if requests := s.Arbiter().Requests() - before; requests > 5*fsm.MaxNamedLeases {
			t.Errorf("they have cost %d requests", requests)
		}
		s.says(s.health(s.Instances()[0]), "a takeover would pause all locks for 2m0s")
		s.Kill(s.Instances()...)
		s.Start("")
		if took := s.servesWithin(healTime + 2*time.Minute); took < arbiterGrace+2*time.Minute {
			t.Errorf("it served after only %v", took)
		}
	})
}

func TestGracefulStopRecordsOnlyWhatIsHeld(t *testing.T) {
	arbitrated(t, 1, func(t *testing.T, s *site) {
		check(t, s.hold(s.remote, "export", 24*time.Hour).Release(t.Context()))
		s.Stop(s.Instances()...)
		s.awaitLock(s.Start("").Client(), "export", 5*time.Second)
	})
}
