package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"
)

// lookBehindTimeout is how long Once may outlast its context, to look for an early commit.
const lookBehindTimeout = 2 * time.Second

// finish calls fn, and ends the transaction.
func (c call) finish(ctx context.Context, tx *transaction, fn work) error {
	defer tx.close()
	failure := fn(tx)
	if failure != nil && c.dialect == MySQL && isConflict(failure) {
		return failure // a deadlock has rolled back, and fn has noticed
	}
	_, err := tx.ExecContext(ctx, c.sql.unguard)
	switch {
	case err != nil && ctx.Err() == nil && (isGuardGone(err) || failure == nil && isAborted(err)):
		return c.endedEarly(ctx, tx, failure, err)
	case err != nil && c.leftRunBehind(ctx, tx):
		return permanent{withContext(ctx, c.describeEnd(failure, err))}
	case failure != nil:
		return c.explainTimeout(ctx, tx, failure)
	case err != nil && ctx.Err() == nil && !isConflict(err): // drivers report a busy connection as a broken one
		return c.explainTimeout(ctx, tx, fmt.Errorf("%w (the connection broke, or the function did not close its rows)", c.notCommitted(ctx, err)))
	case err != nil:
		return c.notCommitted(ctx, err)
	}
	if err := c.restoreRun(ctx, tx); err != nil {
		return c.notCommitted(ctx, err)
	}
	return c.commit(ctx, tx)
}

func (c call) endedEarly(ctx context.Context, tx *transaction, failure, unguard error) error {
	err := c.describeEnd(failure, unguard)
	if c.due != nil && c.mayHaveCommitted(ctx, tx, unguard) {
		return permanent{err} // each retry would commit the same part again
	}
	return err
}

func (c call) describeEnd(failure, unguard error) error {
	if failure == nil {
		failure = unguard
	}
	cause := "the function committed, rolled back, or ignored an error that ended it; part of its work may have committed"
	switch {
	case isAborted(unguard):
		cause = "the function ignored the error of a statement; nothing has committed"
	case c.dialect == MySQL:
		cause = "the function ran DDL, committed, rolled back, or ignored a deadlock; part of its work may have committed"
	}
	return fmt.Errorf("%w for %q (%s): %w", ErrTxEnded, c.name, cause, failure)
}

// mayHaveCommitted reports whether a retry of a run that has ended early could commit some of its work again.
func (c call) mayHaveCommitted(ctx context.Context, tx *transaction, unguard error) bool {
	if c.dialect == PostgreSQL { // the connection went on without the transaction
		return isGuardGone(unguard) && !errors.Is(unguard, sql.ErrTxDone)
	}
	tx.close()
	left, err := c.peek(ctx, c.sql.count, c.name, c.aside)
	return left > 0 || err != nil
}

// leftRunBehind reports whether the row of claimRun proves an early commit. It is for a transaction that cannot
// be asked any more, because ctx has ended, or because the driver has closed the connection. MySQL's
// driver does that with rejectReadOnly, at the first write after the commit.
func (c call) leftRunBehind(ctx context.Context, tx *transaction) bool {
	if c.due == nil || c.sql.move == "" {
		return false
	}
	tx.close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookBehindTimeout)
	defer cancel()
	left, _ := c.countCommittedAside(ctx) // an outage must not make a job give up
	return left > 0
}

// countCommittedAside counts the rows of claimRun that have committed. MySQL may keep a transaction open after
// the driver has closed its connection, and a connection at READ UNCOMMITTED would see that one's row.
func (c call) countCommittedAside(ctx context.Context) (left int64, _ error) {
	if c.dialect != MySQL {
		return c.peek(ctx, c.sql.count, c.name, c.aside)
	}
	tx, err := c.begin(ctx, sql.LevelReadCommitted, func(tx *transaction) (err error) {
		left, err = askOn(ctx, tx)(c.sql.count, c.name, c.aside)
		return err
	})
	if err == nil {
		tx.close()
	}
	return left, err
}

func (c call) commit(ctx context.Context, tx *transaction) error {
	if err := ctx.Err(); err != nil {
		return c.notCommitted(ctx, err)
	}
	switch err := tx.Commit(); {
	case err == nil:
		return nil
	case errors.Is(err, sql.ErrTxDone) || isRefusedCommit(err):
		return c.notCommitted(ctx, err)
	default:
		return fmt.Errorf("%w for %q: %w", ErrOutcomeUnknown, c.name, withContext(ctx, err))
	}
}

func (c call) notCommitted(ctx context.Context, err error) error {
	return fmt.Errorf("fence: commit the transaction for %q: %w", c.name, withContext(ctx, err))
}

// explainTimeout adds the cause to err if the database has closed an idle transaction. Drivers report only a broken connection.
func (c call) explainTimeout(ctx context.Context, tx *transaction, err error) error {
	if c.idle == 0 || time.Since(tx.begun) < c.idle || tx.Rollback() == nil || ctx.Err() != nil {
		return err
	}
	tx.close()
	c.service = "" // only the tokens matter
	_, stale := c.peekLacking(ctx)
	if errors.Is(stale, ErrStale) {
		return fmt.Errorf("%w: %w", stale, err)
	}
	return fmt.Errorf("fence: the transaction for %q was closed, probably after being idle for %v (see WithIdleTimeout): %w", c.name, c.idle, err)
}
