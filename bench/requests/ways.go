//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	mathrand "math/rand/v2"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
)

const (
	schema = `CREATE TABLE IF NOT EXISTS bills (customer TEXT, order_id TEXT, number BIGINT, PRIMARY KEY (customer, order_id, number));
		CREATE TABLE IF NOT EXISTS leases (name TEXT PRIMARY KEY, owner BIGINT, expires TIMESTAMPTZ)`
	leasePoll = 20 * time.Millisecond
)

// A way serves a request under one kind of lock.
type way struct {
	name, label string
	bill        func(request, context.Context) error
}

var ways = []way{
	{"advisory", "advisory lock", request.underAdvisoryLock},
	{"leases", "table of leases", request.underLease},
	{"single", "raftlock, `SingleCommit`", func(r request, ctx context.Context) error { return r.underRaftlock(ctx, r.singleCommit) }},
	{"default", "raftlock, default", func(r request, ctx context.Context) error { return r.underRaftlock(ctx, r.fenced) }},
}

func (w way) String() string { return w.name }

// A request calls another service, and then stores a customer's next bill.
type request struct {
	*instance
	customer string
	outside  time.Duration
}

// underAdvisoryLock keeps its connection while it waits, and during the outside call.
func (r request) underAdvisoryLock(ctx context.Context) error {
	return r.inTx(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "SELECT pg_advisory_xact_lock(hashtextextended($1, 0))", r.customer); err != nil {
			return err
		}
		time.Sleep(r.outside)
		return r.storeBill(ctx, tx)
	})
}

// underLease is fenced too: its transaction deletes the lease, and fails if that is gone.
func (r request) underLease(ctx context.Context) error {
	owner := mathrand.Int64()
	for {
		err := r.db.QueryRowContext(ctx, `INSERT INTO leases AS l VALUES ($1, $2, now() + '30s') ON CONFLICT (name)
			DO UPDATE SET owner = $2, expires = excluded.expires WHERE l.expires < now() RETURNING owner`, r.customer, owner).Scan(&owner)
		if err == nil {
			break
		}
		if !errors.Is(err, sql.ErrNoRows) {
			return err
		}
		time.Sleep(leasePoll)
	}
	time.Sleep(r.outside)
	return r.inTx(ctx, func(tx *sql.Tx) error {
		if err := r.storeBill(ctx, tx); err != nil {
			return err
		}
		return tx.QueryRowContext(ctx, "DELETE FROM leases WHERE name = $1 AND owner = $2 RETURNING owner", r.customer, owner).Scan(&owner)
	})
}

func (r request) underRaftlock(ctx context.Context, fenced *fence.DB) error {
	return client.Do(ctx, r.locks, r.customer, func(ctx context.Context, token int64) error {
		time.Sleep(r.outside)
		return fenced.Tx(ctx, r.customer, token, func(tx *sql.Tx) error { return r.storeBill(ctx, tx) })
	})
}

func (r request) inTx(ctx context.Context, fn func(*sql.Tx) error) error {
	tx, err := r.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := fn(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// storeBill has three statements.
func (r request) storeBill(ctx context.Context, tx *sql.Tx) error {
	order, number := rand.Text(), 0
	err := tx.QueryRowContext(ctx, "SELECT number FROM bills WHERE customer = $1 AND order_id = $2", r.customer, order).Scan(&number)
	if !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	if err := tx.QueryRowContext(ctx, "SELECT coalesce(max(number), 0) + 1 FROM bills WHERE customer = $1", r.customer).Scan(&number); err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, "INSERT INTO bills VALUES ($1, $2, $3)", r.customer, order, number)
	return err
}
