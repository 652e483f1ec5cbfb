package join

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// runMail runs a job that is due in the second minute of the test, until stop is called. Each run sends to begun, and hangs.
func runMail(t *testing.T, at *testcluster.Instance, limit int, begun chan<- struct{}) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = schedule.Run(ctx, at.Client(), "mail", "1 0 * * *", func(ctx context.Context, _ time.Time, _ int64) error {
			begun <- struct{}{}
			<-ctx.Done()
			return ctx.Err()
		}, schedule.WithMaxAttempts(limit), schedule.WithDrain(0), schedule.OnError(func(time.Time, error) {}))
	}()
	return func() { cancel(); <-done }
}

func untilMailIsDue() time.Duration {
	return time.Until(time.Now().Truncate(time.Hour).Add(time.Minute))
}

func TestRunThatEndsItsProcessAtOnceUsesUpAnAttempt(t *testing.T) {
	mostlyIdle(t)
	for _, limit := range []int{1, 2} {
		onBothStores(t, 1, func(t *testing.T, s *site) {
			s.Arbiter().Delay(20 * time.Millisecond)
			runs := 0
			for range limit + 1 {
				begun := make(chan struct{}, 1)
				stop := runMail(t, s.Instances()[0], limit, begun)
				select {
				case <-begun:
					runs++
					s.replaceAll(s.Kill)
				case <-time.After(time.Minute):
				}
				stop()
			}
			if runs != limit {
				t.Errorf("with a limit of %d, one due time has had %d runs", limit, runs)
			}
		})
	}
}

// The long outage ends the mandate, and so the job's lock.
func TestOnlyAJobWithALimitWaitsOutAnOutageOfTheArbiter(t *testing.T) {
	mostlyIdle(t)
	for _, c := range []struct {
		limit  int
		outage time.Duration
	}{{0, arbiterGrace / 2}, {1, arbiterGrace / 2}, {1, 2 * arbiterGrace}} {
		withoutJoin(t, 1, func(t *testing.T, s *site) {
			begun := make(chan struct{}, 2)
			defer runMail(t, s.Instances()[0], c.limit, begun)()
			time.Sleep(untilMailIsDue() - time.Second)
			s.Arbiter().Down()
			time.Sleep(c.outage)
			synctest.Wait()
			if hasBegun := len(begun) > 0; hasBegun != (c.limit == 0) {
				t.Errorf("%+v: a run has begun during the outage: %v", c, hasBegun)
			}
			s.Arbiter().Heal()
			if time.Sleep(healTime); len(begun) != 1 {
				t.Errorf("%+v: it has had %d runs", c, len(begun))
			}
		})
	}
}
