package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

const maxName = 256 // as for a lock

var (
	errRepeat    = errors.New("the due time is already stored")
	errTokenGone = errors.New("the stored token was deleted or lowered")
)

// call is one call of Tx or Once.
//
// A new token is committed by itself, so that it survives a rollback of the work. The work's
// transaction then holds a shared lock on the token's row, for which the next token has to wait.
type call struct {
	*DB
	name  string
	token int64
	due   *time.Time // nil for Tx
}

// eachName calls step with a call for each name, until one fails. The order is fixed, to prevent deadlocks.
func (c call) eachName(step func(call) error) error {
	names := append([]string{c.name}, c.and...)
	slices.Sort(names)
	for _, c.name = range slices.Compact(names) {
		if err := step(c); err != nil {
			return err
		}
	}
	return nil
}

func (c call) validate() error {
	switch {
	case c.invalid != nil:
		return c.invalid
	case c.token < 1:
		return invalidToken(fmt.Sprint(c.token))
	case len(c.name) > maxName:
		return fmt.Errorf("fence: name %.32q… is too long: it has %d bytes, want at most %d", c.name, len(c.name), maxName)
	case c.name == "" || !utf8.ValidString(c.name) || strings.ContainsRune(c.name, 0):
		return fmt.Errorf("fence: invalid name %q: want 1 to %d bytes of UTF-8 without NUL", c.name, maxName)
	case c.due != nil && (c.due.Unix() < 0 || c.due.After(time.Unix(0, math.MaxInt64))):
		return fmt.Errorf("fence: invalid due time %v: want one between 1970 and 2262", *c.due)
	}
	return nil
}

func (c call) run(ctx context.Context, fn work) (committed bool, err error) {
	if err := c.eachName(call.validate); err != nil {
		return false, err
	}
	if fn == nil {
		return false, errors.New("fence: the function is nil")
	}
	var tx *transaction
	passes := func(err error) bool { return !errors.Is(err, ErrStale) && (err == errTokenGone || isTransient(err)) }
	err = retry(ctx, passes, func() (err error) {
		tx, err = c.open(ctx)
		return err
	})
	switch {
	case err == errRepeat:
		return false, nil
	case errors.Is(err, ErrStale):
		return false, err
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return false, fmt.Errorf("fence: begin a transaction for %q: %w (an earlier holder's transaction may still be open; see WithIdleTimeout)", c.name, withContext(ctx, err))
	case err != nil:
		return false, fmt.Errorf("fence: begin a transaction for %q: %w", c.name, c.explain(ctx, err))
	}
	err = c.finish(ctx, tx, fn)
	return err == nil, err
}

// open returns a transaction during which the stored token is c.token.
func (c call) open(ctx context.Context) (*transaction, error) {
	if err := c.eachName(func(c call) error { return c.storeToken(ctx) }); err != nil {
		return nil, err
	}
	return c.begin(ctx, c.isolation, func(tx *sql.Tx) error { return c.admit(ctx, tx) })
}

// storeToken commits c.token if it is new, after all transactions with lower tokens have ended.
func (c call) storeToken(ctx context.Context) error {
	// This read takes no lock. In MySQL, locking a missing row would block its neighbours.
	if stored, err := c.check(c.pool.QueryRowContext(ctx, c.sql.read, c.name)); err != nil || stored {
		return err
	}
	level := sql.LevelReadCommitted
	if c.dialect == SQLite {
		level = sql.LevelDefault // its only one
	}
	tx, err := c.begin(ctx, level, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, c.sql.queue, c.name); err != nil {
			return err
		}
		// Another worker of this holder may have been first. Storing again would wait for its work.
		stored, err := c.check(tx.QueryRowContext(ctx, c.sql.read, c.name))
		if err == nil && !stored {
			_, err = tx.ExecContext(ctx, c.sql.store, c.name, c.token)
		}
		return err
	})
	if err != nil {
		return err
	}
	defer tx.close()
	return tx.Commit()
}

// admit locks and checks the token, and records the due time.
func (c call) admit(ctx context.Context, tx *sql.Tx) error {
	err := c.eachName(func(c call) error {
		stored, err := c.check(tx.QueryRowContext(ctx, c.sql.share, c.name))
		if err == nil && !stored {
			return errTokenGone
		}
		return err
	})
	if err != nil || c.due == nil {
		return err
	}
	result, err := tx.ExecContext(ctx, c.sql.record, c.name, c.due.UnixNano())
	if err != nil {
		return err
	}
	inserted, err := result.RowsAffected()
	if err == nil && inserted == 0 {
		return errRepeat
	}
	return err
}

// finish calls fn, and ends the transaction.
func (c call) finish(ctx context.Context, tx *transaction, fn work) error {
	defer tx.close()
	err := fn(tx)
	if c.idle > 0 && time.Since(tx.begun) >= c.idle {
		if err == nil {
			_, err = tx.ExecContext(ctx, "SELECT 1") // a failed commit would leave the outcome unknown
		}
		if err != nil && tx.Rollback() != nil && ctx.Err() == nil {
			tx.close()
			return c.explainTimeout(ctx, err)
		}
	}
	if err != nil {
		return err
	}
	if err := tx.Commit(); errors.Is(err, sql.ErrTxDone) && ctx.Err() == nil {
		return fmt.Errorf("fence: commit the transaction for %q: %w (the function must not call Commit or Rollback)", c.name, err)
	} else if err != nil {
		return fmt.Errorf("fence: commit the transaction for %q: %w", c.name, withContext(ctx, err))
	}
	return nil
}

// explainTimeout is for a transaction that the database has rolled back. Drivers report only a broken connection.
func (c call) explainTimeout(ctx context.Context, err error) error {
	stale := c.eachName(func(c call) error {
		_, err := c.check(c.pool.QueryRowContext(ctx, c.sql.read, c.name))
		return err
	})
	if errors.Is(stale, ErrStale) {
		return fmt.Errorf("%w: %w", stale, err)
	}
	return fmt.Errorf("fence: the transaction for %q was closed, probably after being idle for %v (see WithIdleTimeout): %w", c.name, c.idle, err)
}

// check reports whether row has c.token. A higher one is ErrStale.
func (c call) check(row *sql.Row) (stored bool, _ error) {
	greatest, err := scanToken(row)
	if greatest > c.token {
		return false, &StaleError{Resource: c.name, Token: c.token, Greatest: greatest}
	}
	return greatest == c.token, err
}

// scanToken returns 0 if there is no row.
func scanToken(row *sql.Row) (token int64, err error) {
	if err = row.Scan(&token); errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	return token, err
}
