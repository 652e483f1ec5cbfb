package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/testcluster"
)

func checkOpenDB(t *testing.T, server string) {
	under := func(t *testing.T, fault testcluster.Fault, work func(*depositor, context.Context) error) {
		m := mistake{serve: everyTurn(func(d *depositor, ctx context.Context) error {
			return d.locked(ctx, func(ctx context.Context, _ int64) error { return work(d, ctx) })
		})}
		testcluster.Explore(t, m.scenario(server, false), testcluster.WithSeeds(1, 2),
			testcluster.WithFaults(fault, fault, fault, testcluster.FaultPause))
	}
	// The service rolls back only after minutes, so the kill must free the row.
	t.Run("open_transactions", func(t *testing.T) {
		var abandoned atomic.Int32
		under(t, testcluster.FaultKill, func(d *depositor, _ context.Context) error {
			tx, err := d.db.Begin()
			if err != nil {
				return err
			}
			begun := time.Now()
			defer func() {
				if time.Since(begun) > 3*time.Minute {
					t.Errorf("a transaction has taken %v", time.Since(begun))
				}
			}()
			if err = depositInHalves(tx); err != nil {
				abandoned.Add(1)
				time.AfterFunc(4*time.Minute, func() { _ = tx.Rollback() }) // ends a goroutine of database/sql
			}
			return err
		})
		if abandoned.Load() == 0 {
			t.Error("no process was killed in a transaction")
		}
	})
	t.Run("deadline_in_a_transaction", func(t *testing.T) {
		under(t, testcluster.FaultCut, func(d *depositor, ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 35*time.Millisecond) // about three steps
			defer cancel()
			tx, err := d.db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			defer tx.Rollback()
			return depositInHalves(tx)
		})
	})
	t.Run("values", func(t *testing.T) {
		m := mistake{serve: func(d *depositor, ctx context.Context) error {
			return d.locked(ctx, func(context.Context, int64) error { return checkValues(t, d.db) })
		}}
		testcluster.Explore(t, m.scenario(server, false), testcluster.WithSeeds(1, 1), testcluster.WithFaults(testcluster.FaultLeaderCrash))
	})
}

func depositInHalves(tx *sql.Tx) error {
	if _, err := tx.Exec("UPDATE account SET deposits = deposits + 1"); err != nil {
		return err
	}
	if _, err := tx.Exec("UPDATE account SET balance = balance + 1"); err != nil {
		return err
	}
	return tx.Commit()
}

// checkValues uses a prepared statement inside and outside of a transaction.
func checkValues(t *testing.T, db *sql.DB) error {
	stmt, err := db.Prepare("SELECT CAST($1 AS TEXT), NULL FROM account")
	if err != nil {
		return err
	}
	defer stmt.Close()
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	check := func(stmt *sql.Stmt) {
		var text, null sql.NullString
		want := sql.NullString{String: "it's", Valid: true}
		if err := stmt.QueryRow(want).Scan(&text, &null); err != nil || text != want || null.Valid {
			t.Errorf("got %v, %v, %v", text, null, err)
		}
	}
	check(tx.Stmt(stmt))
	err = tx.Commit() // beside an open transaction, a slow statement would use up the run's virtual time
	check(stmt)
	wantErr(t, db.QueryRow("SELECT 1 WHERE 1 = 0").Scan(new(int)), sql.ErrNoRows)
	wantText(t, db.QueryRow("SELECT missing FROM account").Err(), "missing")
	return errors.Join(err, db.Ping())
}
