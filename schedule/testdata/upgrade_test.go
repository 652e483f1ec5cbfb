// Package upgrade needs a release's package schedule, which scripts/upgrade-jobs.sh provides.
package upgrade

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	released "github.com/raftlock/raftlock/bin/_released/schedule"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// Each hour, one of three instances is replaced by a random version, often during a run. Old
// instances meet claims, histories, interruptions, given-up times and all kinds of controls.
func TestOldAndNewInstancesRepeatAndMissNoDueTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hours = 150
		c, begun, random := testcluster.New(t, 3), time.Now().Truncate(time.Hour), rand.New(rand.NewPCG(1, 2))
		var running sync.Mutex
		ended, counts := map[int64]int{}, map[string]int{}
		work := func(version string) func(context.Context, time.Time, int64) error {
			return func(ctx context.Context, due time.Time, _ int64) error {
				if !running.TryLock() {
					t.Errorf("the run of %v overlaps another", due)
					return nil
				}
				defer running.Unlock()
				select {
				case <-time.After(5 * time.Second):
				case <-ctx.Done():
					counts[version+" interrupted"]++
					return ctx.Err()
				}
				switch {
				case due.Minute() != 0:
					counts["manual"]++
					return nil
				case due.Hour()%5 == 0 && time.Since(due) < 10*time.Second:
					return errors.New("try again")
				}
				counts[version]++
				if ended[due.Unix()]++; version == "new" && due.Hour()%3 == 0 {
					counts["given up"]++
					return schedule.Permanent(errors.New("no use"))
				}
				return nil
			}
		}
		report := func(due time.Time, err error) {
			if due.IsZero() {
				t.Error(err)
			}
		}
		start := func(old bool) (stop func()) {
			ctx, cancel := context.WithCancel(t.Context())
			locks := c.Client()
			var instance sync.WaitGroup
			instance.Go(func() {
				var err error
				if old {
					err = released.Run(ctx, locks, "report", "@hourly", work("old"), released.OnError(report))
				} else {
					err = schedule.Run(ctx, locks, "report", "@hourly", work("new"), schedule.OnError(report))
				}
				if !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			})
			return func() { cancel(); instance.Wait() }
		}
		stops, operator := []func(){start(true), start(true), start(true)}, c.Client()
		for hour := range time.Duration(hours) {
			time.Sleep(time.Until(begun.Add((hour+1)*time.Hour + time.Duration(random.IntN(8)-2)*time.Second + time.Millisecond)))
			i := random.IntN(len(stops))
			stops[i]()
			stops[i] = start(random.IntN(5) < 2)
			time.Sleep(10 * time.Minute)
			_, err := schedule.Trigger(t.Context(), operator, "report", time.Time{})
			if err := errors.Join(err, schedule.Pause(t.Context(), operator, "report"), schedule.Resume(t.Context(), operator, "report")); err != nil {
				t.Error(err)
			}
		}
		for _, stop := range stops {
			stop()
		}
		for hour := range time.Duration(hours) {
			if due := begun.Add((hour + 1) * time.Hour); ended[due.Unix()] != 1 {
				t.Errorf("%v has run to its end %d times", due, ended[due.Unix()])
			}
		}
		if t.Log(counts); len(counts) != 6 {
			t.Error("a kind of run is missing")
		}
	})
}
