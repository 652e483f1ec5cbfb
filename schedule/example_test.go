package schedule_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

func TestProgramOfTheJobsPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, reports := testcluster.New(t, 3).Client(), 0
		writeReport := func(context.Context, time.Time, int64) error { reports++; return nil }
		ctx, cancel := context.WithTimeout(t.Context(), 48*time.Hour)
		defer cancel()

		err := schedule.Run(ctx, locks, "shop/report", "0 2 * * *",
			func(ctx context.Context, due time.Time, token int64) error {
				return writeReport(ctx, due, token)
			},
			schedule.WithDrain(5*time.Minute), schedule.WithMaxAttempts(5),
			schedule.WithLock(client.WithMaxHold(time.Hour)),
			schedule.OnError(func(due time.Time, err error) { slog.Error("report", "due", due, "error", err) }))

		if !errors.Is(err, context.DeadlineExceeded) || reports != 2 {
			t.Errorf("%d reports, error %v", reports, err)
		}
	})
}

func TestAMonthOfReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, reports := testcluster.New(t, 1).Client(), 0
		ctx, cancel := context.WithTimeout(t.Context(), 30*24*time.Hour)
		defer cancel()
		err := schedule.Run(ctx, locks, "report", "CRON_TZ=Europe/Berlin 0 2 * * *",
			func(context.Context, time.Time, int64) error { reports++; return nil })
		if !errors.Is(err, context.DeadlineExceeded) || reports != 30 {
			t.Errorf("%d reports, error %v", reports, err)
		}
	})
}

// startCluster stands for your embed.Start or client.Dial.
func startCluster() (locks client.Client, stop func()) {
	t := &exampleTest{TB: new(testing.T)}
	return testcluster.New(t, 1).Client(), func() {
		for _, cleanup := range slices.Backward(t.cleanups) {
			cleanup()
		}
	}
}

// exampleTest lets an example use package testcluster.
type exampleTest struct {
	testing.TB
	cleanups []func()
}

func (t *exampleTest) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }
func (*exampleTest) Context() context.Context          { return context.Background() }
func (*exampleTest) Errorf(format string, args ...any) { log.Panicf(format, args...) }
func (*exampleTest) Fatalf(format string, args ...any) { log.Panicf(format, args...) }

// The instance is told to stop during a run. The run finishes, and nobody repeats it.
func ExampleRun() {
	locks, stop := startCluster()
	defer stop()
	ctx, shutDown := context.WithCancel(context.Background())
	defer shutDown()

	err := schedule.Run(ctx, locks, "report", "@every 1s", func(ctx context.Context, _ time.Time, _ int64) error {
		shutDown()
		fmt.Println("the run goes on:", ctx.Err() == nil)
		return nil
	}, schedule.WithDrain(time.Minute))
	fmt.Println(err)
	// Output:
	// the run goes on: true
	// context canceled
}

func ExamplePermanent() {
	locks, stop := startCluster()
	defer stop()
	ctx, shutDown := context.WithCancel(context.Background())
	defer shutDown()

	_ = schedule.Run(ctx, locks, "invoice", "@every 1s", func(context.Context, time.Time, int64) error {
		return schedule.Permanent(errors.New("the account is closed"))
	}, schedule.OnError(func(_ time.Time, err error) {
		if errors.Is(err, schedule.ErrGivenUp) {
			fmt.Println(err)
			shutDown()
		}
	}))
	// Output: the due time was given up: the account is closed
}

// An operator repeats a past due time of a paused job.
func ExampleTrigger() {
	locks, stop := startCluster()
	defer stop()
	var instance sync.WaitGroup
	defer instance.Wait()
	ctx, shutDown := context.WithCancel(context.Background())
	defer shutDown()
	instance.Go(func() {
		_ = schedule.Run(ctx, locks, "report", "@yearly", func(context.Context, time.Time, int64) error { return nil })
	})
	for errors.Is(schedule.Pause(ctx, locks, "report"), schedule.ErrUnknownJob) {
		time.Sleep(10 * time.Millisecond) // until the instance has registered it
	}

	request, err := schedule.Trigger(ctx, locks, "report", time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("error:", request.Wait(ctx))
	attempts, err := schedule.History(ctx, locks, "report")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(attempts[0].Due.Year(), attempts[0].Result)
	// Output:
	// error: <nil>
	// 2020 succeeded
}

func ExampleNext() {
	times, err := schedule.Next("CRON_TZ=Europe/Berlin 0 18 L * *", time.Date(2028, 2, 1, 0, 0, 0, 0, time.UTC), 2)
	if err != nil {
		log.Fatal(err)
	}
	for _, due := range times {
		fmt.Println(due.Format(time.RFC1123))
	}
	// Output:
	// Tue, 29 Feb 2028 18:00:00 CET
	// Fri, 31 Mar 2028 18:00:00 CEST
}
