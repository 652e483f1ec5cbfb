package stores_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// checkJob runs an hourly job in virtual time.
func checkJob(t *testing.T, s *shop) {
	var attempts []string
	synctest.Test(t, func(t *testing.T) {
		network := &faulty{inner: s.pool.Driver(), source: s.source}
		pool := sql.OpenDB(network)
		defer pool.Close()
		fenced, locks, midnight := s.newDB(pool), testcluster.New(t, 1).Client(), time.Now().Truncate(time.Hour)
		job := func(ctx context.Context, due time.Time, token int64) error {
			ran, err := fenced.Once(ctx, "report", token, due, func(tx *sql.Tx) error {
				if len(attempts) == 0 {
					return orderAndFail(tx)
				}
				network.lose.Store(len(attempts) == 1)
				return order(due.Unix())(tx)
			})
			result := map[bool]string{true: "ran", false: "skipped"}[ran]
			if err != nil {
				result = "failed"
			}
			attempts = append(attempts, fmt.Sprint(due.Sub(midnight).Hours(), " ", result))
			return err
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() {
			ended <- schedule.Run(ctx, locks, "report", "@hourly", job, schedule.WithCatchUp(schedule.All))
		}()
		defer func() { stop(); <-ended }()

		time.Sleep(90 * time.Minute)
		must(t, schedule.Pause(ctx, locks, "report"))
		time.Sleep(time.Until(midnight.Add(270 * time.Minute)))
		for _, due := range []time.Time{{}, midnight.Add(time.Hour), midnight.Add(3 * time.Hour)} {
			request, err := schedule.Trigger(ctx, locks, "report", due)
			must(t, err)
			must(t, request.Wait(ctx))
		}
		must(t, schedule.Resume(ctx, locks, "report"))
		time.Sleep(time.Hour)
	})
	want := []string{
		"1 failed", "1 failed", "1 skipped", // an error, a lost answer, and its retry
		"4.5 ran", "1 skipped", "3 ran", // manual runs
		"2 ran", "3 skipped", "4 ran", // catching up
		"5 ran",
	}
	if !slices.Equal(attempts, want) {
		t.Errorf("the attempts are\n%q, want\n%q", attempts, want)
	}
	s.wantRows("orders", 6)
}

// checkJobThatEndsEarly runs an hourly job for one due time. A retry must not repeat work that has committed.
func checkJobThatEndsEarly(t *testing.T, s *shop) {
	attempts := func(name string, statements ...string) (n int) {
		synctest.Test(t, func(t *testing.T) {
			fenced, locks := s.newDB(connect(t, s.driver, s.source)), testcluster.New(t, 1).Client()
			ctx, cancel := context.WithTimeout(t.Context(), 90*time.Minute)
			defer cancel()
			wantErr(t, schedule.Run(ctx, locks, name, "@hourly", func(ctx context.Context, due time.Time, token int64) error {
				n++
				_, err := fenced.Once(ctx, name, token, due, func(tx *sql.Tx) error {
					for _, statement := range statements {
						_ = execute(statement)(tx) // the mistake is to ignore errors
					}
					return nil
				})
				wantErr(t, err, fence.ErrTxEnded)
				return fmt.Errorf("the job: %w", err)
			}, schedule.WithMaxAttempts(3)), context.DeadlineExceeded)
		})
		return n
	}
	const insert = "INSERT INTO orders VALUES (1)"
	commits, rollsBack := []string{insert, "COMMIT"}, []string{insert, "ROLLBACK"}
	switch s.dialect {
	case fence.PostgreSQL:
		commits, rollsBack = []string{"COMMIT", insert}, []string{insert, "INSERT INTO orders VALUES (NULL)"}
	case fence.MySQL:
		commits = []string{insert, "ANALYZE TABLE orders"}
	}
	if n := attempts("commits", commits...); n != 1 {
		t.Errorf("work that has committed had %d attempts", n)
	}
	if n := attempts("rolls-back", rollsBack...); n != 3 {
		t.Errorf("work that was rolled back had %d attempts, want 3", n)
	}
	s.wantRows("orders", 1)
}
