package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

var errOldSnapshot = errors.New("at REPEATABLE READ and SERIALIZABLE, the transaction could miss the previous holder's writes; " +
	"store the new token first, by calling Tx with an empty function")

// Check fences a transaction that the caller has begun, for example with sqlx, GORM or a migration
// tool. Call it first in the transaction, outside any savepoint, and roll back if it fails. It
// returns [ErrStale] if the database has seen a higher token, and [ErrOtherService] as [DB.Tx] does.
// Like Tx, it covers all locks of the hold. It uses no other connection.
//
// After Check has returned nil, no transaction with a lower token for that name commits while tx
// is open, nor after tx has committed. None with a higher token passes its check before tx has ended.
//
// That is weaker than [DB.Tx]. A new token is stored in tx, so a rollback forgets it, and the
// previous holder can commit again. To prevent that, first call Tx once with an empty function.
// PostgreSQL's REPEATABLE READ and SERIALIZABLE need that call, and Check fails without it.
// Check does not notice if tx ends early, and retries no deadlock or serialization failure.
//
// In MySQL and SQLite, Check sets no idle timeout, and all transactions for the name wait for tx.
// In PostgreSQL, those with the same token wait only until the token has been committed.
// So if one hold has several transactions open, each for another of its locks, use [DB.OnlyNamed].
func (d *DB) Check(ctx context.Context, tx *sql.Tx, name string, token int64) (err error) {
	c := d.newCall(ctx, name, token, nil)
	if err := c.validateCheck(tx == nil); err != nil {
		return err
	}
	if c.DB, err = d.checkSchema(false, rowsOf(ctx, tx)); err != nil {
		return c.explainCheck(ctx, err)
	}
	s, _, err := d.readSession(ctx, tx, noQuery)
	if err != nil {
		return c.explainCheck(ctx, err)
	}
	return c.explainCheck(ctx, c.checkAll(executorOn(ctx, tx), s, s.lockWait(ctx)))
}

func (c call) checkAll(e executor, s session, waitSeconds int64) error {
	switch {
	case c.dialect == PostgreSQL && c.hasManyNames():
		return c.checkBatchesPostgres(e)
	case c.dialect == PostgreSQL:
		return c.eachName(func(c call) error { return c.checkPostgres(e.ask) })
	case c.hasManyNames():
		return c.checkBatchesByWriting(e, s, waitSeconds)
	}
	return c.eachName(func(c call) error { return c.checkByWriting(e.ask, s, waitSeconds) })
}

// withLockWait limits how long q waits. Only MariaDB can do that without a change to the caller's session.
func (c call) withLockWait(q query, seconds int64) query {
	if c.dialect == MySQL {
		q.text = fmt.Sprintf("/*M!100102 SET STATEMENT %s = %d FOR */ %s", lockWait, seconds, q.text)
	}
	return q
}

// checkByWriting is Check in MySQL and SQLite. A plain read would come with a snapshot from before the wait for the previous holder.
func (c call) checkByWriting(ask asker, s session, waitSeconds int64) error {
	enter := c.choose(c.sql.service.enter, 0, c.sql.store, c.name, c.token)
	if _, err := ask.query(c.withLockWait(enter, waitSeconds)); err != nil {
		return err
	}
	c.hasNotRead = true
	if err := c.hold(ask, s); err != errTokenGone {
		return err
	}
	if _, err := ask.query(c.storeQuery(0)); err != nil { // enter has found a token that was reset
		return err
	}
	return c.verify(ask)
}

// PgxTx is the part of pgx.Tx that [CheckPgx] needs. Commit is never called. It keeps a pool or
// a plain connection from being passed by mistake.
type PgxTx[Row any] interface {
	QueryRow(ctx context.Context, sql string, args ...any) Row
	Commit(ctx context.Context) error
}

// CheckPgx is [DB.Check] for a pgx.Tx.
func CheckPgx[Row interface{ Scan(...any) error }](ctx context.Context, d *DB, tx PgxTx[Row], name string, token int64) (err error) {
	c := d.newCall(ctx, name, token, nil)
	if err := c.validateCheck(tx == nil); err != nil {
		return err
	}
	if d.dialect != PostgreSQL {
		return fmt.Errorf("fence: CheckPgx needs a DB for PostgreSQL, not for %v", d.dialect)
	}
	if c.DB, err = d.checkSchema(false, func(query string) scanner { return tx.QueryRow(ctx, query) }); err != nil {
		return c.explainCheck(ctx, err)
	}
	e := executor{row: func(query string, args ...any) scanner { return tx.QueryRow(ctx, query, args...) }}
	return c.explainCheck(ctx, c.checkAll(e, session{}, 0))
}

func (c call) validateCheck(missing bool) error {
	if missing {
		return errors.New("fence: the transaction is nil")
	}
	return c.eachName(call.validate)
}

func (c call) checkPostgres(ask asker) error {
	stored, err := c.check(ask.query(c.offerQuery(0)))
	if err != nil {
		return err
	}
	if stored {
		return c.verify(ask)
	}
	if err := needFreshSnapshots(ask); err != nil {
		return err
	}
	if err := c.raise(ask, true); err != nil {
		return err
	}
	return c.hold(ask, session{})
}

func needFreshSnapshots(ask asker) error {
	fixed, err := ask(postgresFixedSnapshot)
	if err == nil && fixed == 1 {
		return errOldSnapshot
	}
	return err
}

func (c call) explainCheck(ctx context.Context, err error) error {
	if err == nil || isRefusal(err) {
		return err
	}
	return c.explainWait(ctx, fmt.Errorf("fence: check the token for %q: %w", c.name, explainTables(ctx, err)))
}
