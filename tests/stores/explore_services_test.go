package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

const lostDeposit, bookedTwice = `the balance is \d+ after \d+ deposits`, `\d+ orders are booked twice`

// mistake is a service with a bug that can be switched off.
type mistake struct {
	serve func(*depositor, context.Context) error
	told  string // by the report
	start time.Time
	seeds int // that must be enough, if not 30
}

var mistakes = map[string]mistake{
	"no_token":             {serve: everyTurn((*depositor).noToken), told: lostDeposit},
	"check_then_lock":      {serve: everyTurn((*depositor).checkThenLock), told: "(?s)" + lostDeposit + ".*needs no fault"},
	"read_lock":            {serve: everyTurn((*depositor).readLock), told: "(?s)" + lostDeposit + ".*needs no fault"},
	"ignored_renewal":      {serve: everyTurn((*depositor).ignoredRenewal), told: lostDeposit},
	"fixed_client_ID":      {serve: everyTurn((*depositor).fixedClientID), told: "(?s)" + lostDeposit + ".*THE SAME GRANT"},
	"two_workers":          {serve: everyTurn((*depositor).twoWorkers), told: "(?s)" + lostDeposit + ".*needs no fault"},
	"commit_after_release": {serve: everyTurn((*depositor).commitAfterRelease), told: lostDeposit},
	"wrong_comparison":     {serve: everyTurn((*depositor).wrongComparison), told: lostDeposit},
	"background_write":     {serve: everyTurn((*depositor).backgroundWrite), told: lostDeposit},
	"opposite_order":       {serve: everyTurn((*depositor).oppositeOrder), told: "deadlock: "},
	"no_release":           {serve: everyTurn((*depositor).noRelease), told: "work has stopped"},
	"one_campaign":         {serve: (*depositor).oneCampaign, told: "work has stopped"},
	"nightly_job":          {serve: (*depositor).nightlyJob, told: lostDeposit, start: monday.Add(-30 * time.Second)},
	"second_daily_job":     {serve: (*depositor).twoDailyJobs, told: "(?s)" + bookedTwice + ".*begins at 2000-01-01T08:59:30Z"},
	"retry_of_Do":          {serve: everyTurn((*depositor).retryOfDo), told: "(?s)" + bookedTwice + ".*FAULT pause, after Exec", seeds: 5},
	"retry_of_Tx":          {serve: (*depositor).retryOfTx, told: "(?s)" + bookedTwice + ".*FAULT lost commit, after Commit", seeds: 5},
	"split_migration":      {serve: (*depositor).splitMigration, told: bookedTwice, seeds: 5},
	"no_Check":             {serve: everyTurn((*depositor).noCheck), told: lostDeposit},
}

// depositor is one process of a service that adds to a balance.
type depositor struct {
	*testcluster.Process
	db     *sql.DB
	fenced *fence.DB
	bug    bool
	turns  int
}

func everyTwoSeconds(ctx context.Context, work func() error) error {
	return every(ctx, 2*time.Second, work)
}

// every goes on after errors, which faults cause.
func every(ctx context.Context, period time.Duration, work func() error) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(period):
			_ = work()
		}
	}
}

func everyTurn(work func(*depositor, context.Context) error) func(*depositor, context.Context) error {
	return func(d *depositor, ctx context.Context) error {
		return everyTwoSeconds(ctx, func() error { return work(d, ctx) })
	}
}

type querier interface {
	QueryRowContext(context.Context, string, ...any) *sql.Row
	ExecContext(context.Context, string, ...any) (sql.Result, error)
}

func readBalance(ctx context.Context, db querier) (balance int, err error) {
	err = db.QueryRowContext(ctx, "SELECT balance FROM account").Scan(&balance)
	return balance, err
}

func writeBalance(ctx context.Context, db querier, balance int) error {
	_, err := db.ExecContext(ctx, "UPDATE account SET balance = $1, deposits = deposits + 1", balance)
	return err
}

// deposit checks the token in the row.
func (d *depositor) deposit(ctx context.Context, token int64) error {
	return d.depositIf(ctx, token, "token <= $1")
}

func (d *depositor) depositIf(ctx context.Context, token int64, condition string) error {
	var balance int
	if err := d.db.QueryRowContext(ctx, "UPDATE account SET token = $1 WHERE token <= $1 RETURNING balance", token).Scan(&balance); err != nil {
		return err
	}
	_, err := d.db.ExecContext(ctx, "UPDATE account SET balance = $2, deposits = deposits + 1 WHERE "+condition, token, balance+1)
	return err
}

func (d *depositor) locked(ctx context.Context, work func(context.Context, int64) error, opts ...client.HoldOption) error {
	return client.Do(ctx, d.Client(), "account", work, opts...)
}

func (d *depositor) noToken(ctx context.Context) error {
	if d.bug {
		return depositWithBug(ctx, d.Client(), d.db)
	}
	return depositFixed(ctx, d.Client(), d.fenced)
}

func (d *depositor) checkThenLock(ctx context.Context) error {
	balance, err := readBalance(ctx, d.db)
	if err != nil {
		return err
	}
	return d.locked(ctx, func(ctx context.Context, token int64) error {
		if d.bug {
			return d.fenced.Tx(ctx, "account", token, func(tx *sql.Tx) error { return writeBalance(ctx, tx, balance+1) })
		}
		return d.deposit(ctx, token)
	})
}

func (d *depositor) readLock(ctx context.Context) error {
	if d.bug {
		return d.locked(ctx, func(ctx context.Context, _ int64) error { return addOne(ctx, d.db) }, client.Shared())
	}
	return d.locked(ctx, d.deposit)
}

func (d *depositor) ignoredRenewal(ctx context.Context) error {
	const ttl = 10 * time.Second
	handle, err := client.NewLockHandle(d.Client(), "account", d.Name())
	if err != nil {
		return err
	}
	defer handle.Close(ctx)
	err = handle.Acquire(ctx, ttl, true)
	lock := handle.Lock()
	for i := 0; i < 5 && err == nil && lock != nil; i++ {
		time.Sleep(time.Second)
		if err = handle.Renew(ctx, ttl); d.bug {
			err = addOne(ctx, d.db)
		} else if err == nil {
			err = d.deposit(ctx, lock.Version)
		}
	}
	return err
}

func (d *depositor) fixedClientID(ctx context.Context) error {
	req := &client.AcquireRequest{LockID: "account", ClientID: "bank", Wait: true}
	if !d.bug {
		req.RequestID = client.NewClientID("request")
	}
	result, err := d.Client().Acquire(ctx, req)
	if err != nil {
		return err
	}
	defer d.Client().Release(ctx, &client.ReleaseRequest{LockID: req.LockID, ClientID: req.ClientID, Version: result.Lock.Version})
	return d.deposit(ctx, result.Lock.Version)
}

func (d *depositor) twoWorkers(ctx context.Context) error {
	return d.locked(ctx, func(ctx context.Context, token int64) error {
		var workers sync.WaitGroup
		var errs [2]error
		for i := range errs {
			if workers.Go(func() { errs[i] = d.deposit(ctx, token) }); !d.bug {
				workers.Wait()
			}
		}
		workers.Wait()
		return errors.Join(errs[:]...)
	})
}

func (d *depositor) commitAfterRelease(ctx context.Context) error {
	if !d.bug {
		return depositFixed(ctx, d.Client(), d.fenced)
	}
	tx, err := d.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	err = d.locked(ctx, func(ctx context.Context, _ int64) error {
		balance, err := readBalance(ctx, d.db) // in tx, SQLite would notice the conflict
		if err != nil {
			return err
		}
		return writeBalance(ctx, tx, balance+1)
	})
	if err != nil {
		return err
	}
	return tx.Commit()
}

func (d *depositor) wrongComparison(ctx context.Context) error {
	return d.locked(ctx, func(ctx context.Context, token int64) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second) // it passes during a pause
		defer cancel()
		if d.bug {
			return d.depositIf(ctx, token, "token >= $1")
		}
		return d.deposit(ctx, token)
	})
}

func (d *depositor) backgroundWrite(ctx context.Context) error {
	return d.locked(ctx, func(ctx context.Context, token int64) error {
		if !d.bug {
			return d.deposit(context.Background(), token)
		}
		balance, err := readBalance(ctx, d.db)
		if err != nil {
			return err
		}
		return writeBalance(context.Background(), d.db, balance+1)
	})
}

func (d *depositor) oppositeOrder(ctx context.Context) error {
	outer, inner := "ledger", "account"
	if d.bug && d.Index() == 1 {
		outer, inner = inner, outer
	}
	return client.Do(ctx, d.Client(), outer, func(ctx context.Context, _ int64) error {
		return client.Do(ctx, d.Client(), inner, d.deposit)
	})
}

// noRelease leaks the lock at a rare error of its own. Its waits time out, so they form no deadlock.
func (d *depositor) noRelease(ctx context.Context) error {
	held, err := client.Hold(ctx, d.Client(), "account", client.WithWait(10*time.Second))
	if err != nil {
		return err
	}
	err = d.deposit(held.Context(), held.Token())
	if d.turns++; d.turns%20 == 0 {
		err = errWork
	}
	if err != nil && d.bug {
		return err
	}
	return errors.Join(err, held.Release(ctx))
}

func (d *depositor) oneCampaign(ctx context.Context) error {
	campaign := client.Lead
	if d.bug {
		campaign = client.Do
	}
	_ = campaign(ctx, d.Client(), "account", func(ctx context.Context, token int64) error {
		return everyTwoSeconds(ctx, func() error { return d.deposit(ctx, token) })
	})
	<-ctx.Done()
	return nil
}

// nightlyJob is due once.
func (d *depositor) nightlyJob(ctx context.Context) error {
	return schedule.Run(ctx, d.Client(), "account", "0 2 * * *", func(ctx context.Context, due time.Time, token int64) error {
		pay := func(tx *sql.Tx) error { return writeBalance(ctx, tx, 1) }
		if d.bug {
			return d.fenced.Tx(ctx, "account", token, pay)
		}
		_, err := d.fenced.Once(ctx, "account", token, due, pay)
		return err
	})
}

// twoDailyJobs has its bug in the later job.
func (d *depositor) twoDailyJobs(ctx context.Context) error {
	run := func(name, when string, bug bool) error {
		return schedule.Run(ctx, d.Client(), name, when, func(ctx context.Context, due time.Time, token int64) error {
			work := func(tx *sql.Tx) error { return book(ctx, tx, name+due.UTC().String(), true) }
			if bug {
				return d.fenced.Tx(ctx, name, token, work)
			}
			_, err := d.fenced.Once(ctx, name, token, due, work)
			return err
		})
	}
	early := make(chan error)
	go func() { early <- run("early", "0 2 * * *", false) }()
	return errors.Join(run("late", "0 9 * * *", d.bug), <-early)
}

func book(ctx context.Context, db querier, order string, blindly bool) error {
	statement := "INSERT INTO booked SELECT CAST($1 AS TEXT) WHERE $2 OR $1 NOT IN (SELECT id FROM booked)"
	_, err := db.ExecContext(ctx, statement, order, blindly)
	return err
}

func (d *depositor) newOrder() string {
	d.turns++
	return fmt.Sprint(d.Name(), "/", d.turns)
}

func (d *depositor) retryOfDo(ctx context.Context) error {
	order := d.newOrder()
	for {
		err := d.locked(ctx, func(ctx context.Context, _ int64) error { return book(ctx, d.db, order, d.bug) })
		if !errors.Is(err, client.ErrLockLost) {
			return err
		}
	}
}

func (d *depositor) retryOfTx(ctx context.Context) error {
	place := func(ctx context.Context, token int64) error {
		for order := d.newOrder(); ; {
			err := d.fenced.Tx(ctx, "account", token, func(tx *sql.Tx) error { return book(ctx, tx, order, d.bug) })
			if !errors.Is(err, fence.ErrOutcomeUnknown) || ctx.Err() != nil {
				return err
			}
		}
	}
	return every(ctx, 15*time.Second, func() error { return d.locked(ctx, place) })
}

// splitMigration stores a backfill and its version in two transactions, before its periodic work begins.
func (d *depositor) splitMigration(ctx context.Context) error {
	migrate := func(ctx context.Context, token int64) error {
		run := func(statement string) error {
			return d.fenced.Tx(ctx, "migration", token, func(tx *sql.Tx) error {
				_, err := tx.ExecContext(ctx, statement)
				return err
			})
		}
		var done int
		err := d.fenced.Tx(ctx, "migration", token, func(tx *sql.Tx) error {
			return tx.QueryRowContext(ctx, "SELECT count(*) FROM booked WHERE id = 'version'").Scan(&done)
		})
		if err != nil || done > 0 {
			return err
		}
		if !d.bug {
			return run("INSERT INTO booked VALUES ('backfill'), ('version')")
		}
		if err := run("INSERT INTO booked VALUES ('backfill')"); err != nil {
			return err
		}
		return run("INSERT INTO booked VALUES ('version')")
	}
	for client.Do(ctx, d.Client(), "migration", migrate) != nil && ctx.Err() == nil {
	}
	return every(ctx, 15*time.Second, func() error { return d.locked(ctx, d.deposit) })
}

// noCheck begins its own transaction. It reads outside of it, because SQLite would notice the conflict.
func (d *depositor) noCheck(ctx context.Context) error {
	return d.locked(ctx, func(ctx context.Context, token int64) error {
		tx, err := d.db.BeginTx(context.WithoutCancel(ctx), nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if !d.bug {
			if err := d.fenced.Check(ctx, tx, "account", token); err != nil {
				return err
			}
		}
		balance, err := readBalance(ctx, d.db)
		if err != nil {
			return err
		}
		if err := writeBalance(ctx, tx, balance+1); err != nil {
			return err
		}
		return tx.Commit()
	})
}
