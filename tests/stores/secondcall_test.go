package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// Each job runs for one due time.
func TestSecondOnceFailsItsRun(t *testing.T) {
	t.Parallel()
	type run struct {
		*shop
		due     time.Time
		token   int64
		attempt int
	}
	once := func(ctx context.Context, r run, db *fence.DB, name string, fn func(*sql.Tx) error) error {
		_, err := db.Once(ctx, name, r.token, r.due, fn)
		return err
	}
	twice := func(ctx context.Context, r run) error {
		return errors.Join(once(ctx, r, r.DB, "bills", order(1)), once(ctx, r, r.DB, "bills", r.never))
	}
	for name, job := range map[string]struct {
		run                func(context.Context, run) error
		want               error
		attempts, ordersIn int
	}{
		"a loop":          {twice, fence.ErrSecondCall, 1, 1},
		"another context": {func(_ context.Context, r run) error { return twice(r.ctx, r) }, fence.ErrSecondCall, 3, 1},
		"a DB for each call": {func(ctx context.Context, r run) error {
			return errors.Join(once(ctx, r, r.with(), "bills", order(1)), once(ctx, r, r.with(), "bills", r.never))
		}, fence.ErrSecondCall, 1, 1},
		"another name between": {func(ctx context.Context, r run) error {
			return errors.Join(once(ctx, r, r.DB, "bills", order(1)), once(ctx, r, r.DB, "mails", order(2)), once(ctx, r, r.And("mails"), "bills", r.never))
		}, fence.ErrSecondCall, 1, 2},
		"a retry that skips its first call": {func(ctx context.Context, r run) error {
			if r.attempt == 1 {
				return errors.Join(once(ctx, r, r.DB, "bills", order(1)), errWork)
			}
			return twice(ctx, r)
		}, fence.ErrSecondCall, 2, 1},

		"a name for each step": {func(ctx context.Context, r run) error {
			return errors.Join(once(ctx, r, r.And("bills"), "bills/1", order(1)), once(ctx, r, r.And("bills"), "bills/2", order(2)))
		}, nil, 1, 2},
		"two tables": {func(ctx context.Context, r run) error {
			other := r.with(fence.WithTable("other"))
			return errors.Join(other.CreateTable(ctx), once(ctx, r, r.DB, "bills", order(1)), once(ctx, r, other, "bills", order(2)))
		}, nil, 1, 2},
		"a call after a failed one": {func(ctx context.Context, r run) error {
			wantErr(t, once(ctx, r, r.DB, "bills", orderAndFail), errWork)
			return once(ctx, r, r.DB, "bills", order(1))
		}, nil, 1, 1},
		"a retry of the job": {func(ctx context.Context, r run) error {
			err := once(ctx, r, r.DB, "bills", order(1))
			if r.attempt == 1 {
				return errWork
			}
			return err
		}, nil, 2, 1},
	} {
		t.Run(name, func(t *testing.T) {
			source := sqliteFile(t)
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(59 * time.Minute)
				r, last := run{shop: database{dialect: fence.SQLite, driver: "sqlite", source: source}.open(t)}, errWork
				ctx, stop := context.WithCancel(r.ctx)
				time.AfterFunc(110*time.Second, stop)
				_ = schedule.Run(ctx, testcluster.New(t, 1).Client(), "bills", "@hourly", func(ctx context.Context, due time.Time, token int64) error {
					r.due, r.token, r.attempt = due, token, r.attempt+1
					last = job.run(ctx, r)
					return last
				}, schedule.WithMaxAttempts(3))
				wantErr(t, last, job.want)
				r.wantRows("orders", int64(job.ordersIn))
				if r.attempt != job.attempts {
					t.Errorf("%d attempts, want %d", r.attempt, job.attempts)
				}
			})
		})
	}
}

// A leader keeps its token for days, and may call Once at each tick with the present day.
func TestLastingWorkMayAskOnceAgain(t *testing.T) {
	t.Parallel()
	type work = func(context.Context, int64) error
	for name, lead := range map[string]func(context.Context, client.Client, work) error{
		"Lead": func(ctx context.Context, c client.Client, fn work) error { return client.Lead(ctx, c, "bills", fn) },
		"Election": func(ctx context.Context, c client.Client, fn work) error {
			return group.NewElection(c, "bills").Run(ctx, fn)
		},
		"Spread": func(ctx context.Context, c client.Client, fn work) error {
			return group.Spread(ctx, c, "shop", []string{"0"}, func(ctx context.Context, _ string, token int64) error { return fn(ctx, token) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			source := sqliteFile(t)
			synctest.Test(t, func(t *testing.T) {
				s := database{dialect: fence.SQLite, driver: "sqlite", source: source}.open(t)
				ctx, stop := context.WithCancel(s.ctx)
				_ = lead(ctx, testcluster.New(t, 1).Client(), func(ctx context.Context, token int64) error {
					defer stop()
					for range 3 {
						_, err := s.Once(ctx, "bills", token, monday, order(1))
						wantErr(t, err, nil)
					}
					return nil
				})
				s.wantRows("orders", 1)
			})
		})
	}
}

// checkOnceInParallel has workers that wait for each other. One commits, after two have failed, and the rest are told so.
func checkOnceInParallel(t *testing.T, s *shop) {
	var calls, succeeded atomic.Int64
	inParallel(func(int) {
		_, err := s.Once(s.ctx, "a", 1, monday, func(tx *sql.Tx) error {
			if time.Sleep(10 * time.Millisecond); calls.Add(1) < 3 {
				return orderAndFail(tx)
			}
			return order(1)(tx)
		})
		if err == nil {
			succeeded.Add(1)
		} else if !errors.Is(err, fence.ErrSecondCall) {
			wantErr(t, err, errWork)
		}
	})
	if s.wantRows("orders", 1); succeeded.Load() != 1 {
		t.Errorf("%d calls have succeeded", succeeded.Load())
	}
}
