// Package upgrade needs a release's package schedule, which scripts/upgrade-jobs.sh provides.
package upgrade

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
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

// Old instances meet records with skips and with another expression, and rewrite them.
func TestRolloutAndRollbackOfAnExpressionAreQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, begun := testcluster.New(t, 3), time.Now().Truncate(time.Hour)
		var mu sync.Mutex
		var ran, warnings []string
		note := func(list *[]string, text string) { mu.Lock(); defer mu.Unlock(); *list = append(*list, text) }
		work := func(_ context.Context, due time.Time, _ int64) error { note(&ran, due.UTC().Format("15")); return nil }
		report := func(_ time.Time, err error) { t.Error(err) }
		var instances sync.WaitGroup
		instance := func(old bool, from, until time.Duration) {
			instances.Go(func() {
				time.Sleep(time.Until(begun.Add(from * time.Minute)))
				ctx, cancel := context.WithDeadline(t.Context(), begun.Add(until*time.Minute))
				defer cancel()
				if old {
					_ = released.Run(ctx, c.Client(), "report", "@hourly", work, released.OnError(report))
				} else {
					_ = schedule.Run(ctx, c.Client(), "report", "0 * * * *", work, schedule.OnError(report),
						schedule.OnWarning(func(text string) { note(&warnings, text) }))
				}
			})
		}
		instance(true, 0, 70)
		instance(false, 30, 90)   // a rollout, and then an outage
		instance(false, 190, 260) // it skips 02:00
		instance(true, 220, 310)  // a rollback, and another outage
		instance(false, 375, 380) // it obeys SkipMissed
		instance(true, 385, 430)  // so does this one, by the record
		time.Sleep(time.Until(begun.Add(370 * time.Minute)))
		if err := schedule.SkipMissed(t.Context(), c.Client(), "report"); err != nil {
			t.Error(err)
		}
		instances.Wait()
		if got := strings.Join(ran, " "); got != "01 03 04 05 07" {
			t.Errorf("the runs are %s", got)
		}
		if len(warnings) != 2 || !strings.Contains(warnings[0], "T02:00") || !strings.Contains(warnings[1], "T06:00") {
			t.Errorf("the warnings are %q", warnings)
		}
	})
}
