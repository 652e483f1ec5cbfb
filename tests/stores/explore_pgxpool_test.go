package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

// pooled is a depositor whose sql.DB is on top of a pgxpool.
type pooled struct {
	*depositor
	pool *pgxpool.Pool
}

func openPool(ctx context.Context, p *testcluster.Process, source string) (*pgxpool.Pool, error) {
	config, err := pgxpool.ParseConfig(source)
	if err != nil {
		return nil, err
	}
	config.ConnConfig.DialFunc = p.DialPostgreSQL
	return pgxpool.NewWithConfig(ctx, config)
}

func onPool(server string, serve func(pooled, context.Context) error, opts ...testcluster.ExploreOption) func(*testing.T) {
	return func(t *testing.T) {
		testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
			own := connect(t, "pgx", server)
			createAccount(t, own, fence.PostgreSQL)
			s.Invariant(func() error { return damageIn(own) })
			s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
				pool, err := openPool(ctx, p, server)
				if err != nil {
					return err
				}
				defer pool.Close()
				db := stdlib.OpenDBFromPool(pool)
				defer db.Close()
				return serve(pooled{&depositor{Process: p, db: db, fenced: fence.NewDB(db, fence.PostgreSQL)}, pool}, ctx)
			})
			checkAccount(t, own)
		}, opts...)
	}
}

// depositing calls work under a lock every few seconds.
func depositing(work func(pooled, context.Context, int64) error) func(pooled, context.Context) error {
	return func(d pooled, ctx context.Context) error {
		return every(ctx, 6*time.Second, func() error {
			return d.locked(ctx, func(ctx context.Context, token int64) error { return work(d, ctx, token) })
		})
	}
}

type pgxQuerier interface {
	QueryRow(context.Context, string, ...any) pgx.Row
}

func addOneWithPgx(ctx context.Context, db pgxQuerier) error {
	var balance int
	if err := db.QueryRow(ctx, "SELECT balance FROM account WHERE token = $1", 0).Scan(&balance); err != nil {
		return err
	}
	return db.QueryRow(ctx, "UPDATE account SET balance = $1, deposits = deposits + 1 WHERE token = $2 RETURNING balance", balance+1, 0).Scan(&balance)
}

func (d pooled) checked(ctx context.Context, token int64) error {
	return pgx.BeginFunc(ctx, d.pool, func(tx pgx.Tx) error {
		if err := fence.CheckPgx(ctx, d.fenced, tx, "account", token); err != nil {
			return err
		}
		return addOneWithPgx(ctx, tx)
	})
}

var pooledFixes = map[string]func(pooled, context.Context, int64) error{
	"CheckPgx": pooled.checked,
	"RawTx": func(d pooled, ctx context.Context, token int64) error {
		return d.fenced.RawTx(ctx, "account", token, func(conn any) error { return addOneWithPgx(ctx, conn.(*stdlib.Conn).Conn()) })
	},
	"Tx": func(d pooled, ctx context.Context, token int64) error {
		return d.fenced.Tx(ctx, "account", token, func(tx *sql.Tx) error { return addOne(ctx, tx) })
	},
	// The next holder waits for the row of a frozen one, until its deadline.
	"deadline": func(d pooled, ctx context.Context, _ int64) error {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		return pgx.BeginFunc(ctx, d.pool, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, "SELECT FROM account FOR UPDATE"); err != nil {
				return err
			}
			return addOneWithPgx(ctx, tx)
		})
	},
}

func TestExplorePgxpool(t *testing.T) {
	server := serverOfParent(t, startPostgreSQL)
	for name, work := range pooledFixes {
		t.Run(name, onPool(server, depositing(work), testcluster.CheckLocks(), testcluster.WithSeeds(1, max(2, *exploreSeeds)),
			testcluster.WithFaults(testcluster.FaultPause, testcluster.FaultKill, testcluster.FaultLostCommit)))
	}
	t.Run("listen", func(t *testing.T) { checkListeners(t, server) })
	t.Run("workload", func(t *testing.T) { checkWorkload(t, server) })
	t.Run("refusals", func(t *testing.T) { checkRefusals(t, server) })
	t.Run("no_token", func(t *testing.T) {
		unfenced := func(d pooled, ctx context.Context, _ int64) error { return addOneWithPgx(ctx, d.pool) }
		wantFailure(t, server, "(?s)"+lostDeposit+`.*STALE step Exec \(explore_pgxpool_test.go[^)]*\), in a process that held "account" with token \d+: "UPDATE account`,
			onPool(server, depositing(unfenced), testcluster.WithFaults(testcluster.FaultPause)))
	})
	t.Run("blind_retry", func(t *testing.T) {
		wantFailure(t, server, "(?s)"+bookedTwice+".*FAULT lost commit, after Commit",
			onPool(server, depositing(pooled.bookUntilConfirmed), testcluster.WithFaults(testcluster.FaultLostCommit)))
	})
	t.Run("misspelt", func(t *testing.T) {
		wantFailure(t, server, `balance of account where token = "0" is read and then overwritten.*\n.*under "account" .*\n.*under "accounts" `,
			onPool(server, func(d pooled, ctx context.Context) error {
				return every(ctx, time.Duration(6+d.Index())*time.Second, func() error {
					return errors.Join(d.locked(ctx, d.checked), client.Do(ctx, d.Client(), "accounts", d.checked))
				})
			}, testcluster.CheckLocks()))
	})
}

func (d pooled) bookUntilConfirmed(ctx context.Context, token int64) (err error) {
	for range 2 {
		if err = pgx.BeginFunc(ctx, d.pool, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "INSERT INTO booked VALUES ($1::bigint)", token)
			return err
		}); err == nil {
			break
		}
	}
	return err
}
