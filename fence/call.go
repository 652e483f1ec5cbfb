package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/raftlock/raftlock/internal/base/grantinfo"
)

const maxName = 256 // as for a lock

var (
	errRepeat    = errors.New("the due time is already stored")
	errTokenGone = errors.New("the stored token was deleted or lowered")
)

// call is one call of Tx, Once or Check.
//
// A new token is committed by itself, so that it survives a rollback of the work. The work's
// transaction then holds a lock on the token, for which the next token has to wait.
// With SingleCommit, the work's transaction stores a new token if it need not wait for that.
type call struct {
	*DB
	name  string
	names []string // name and all others to check; sorted, to prevent deadlocks
	token int64
	due   *time.Time // nil except for Once
	aside int64      // the due time of the run's row while the work runs

	grant      grantinfo.Grant
	isWidened  bool   // names has locks of the hold that the caller has not given
	service    string // of the grant
	hasNotRead bool   // no statement has looked at the name's service before share
}

func (d *DB) newCall(ctx context.Context, name string, token int64, due *time.Time) call {
	grant := grantinfo.Of(ctx, token)
	named := sortedSet(append([]string{name}, d.and...))
	c := call{DB: d, name: name, names: named, token: token, due: due, grant: grant, service: grant.Service}
	if d.onlyNamed {
		return c
	}
	if locks := locksOfHold(grant, token, named); len(locks) > 0 {
		c.names = sortedSet(append(locks, named...))
		c.isWidened = len(c.names) > len(named)
	}
	return c
}

// locksOfHold returns the locks of the token's hold, if that has several, and the caller names one of them. Other
// names stand for something else, such as a row that a leader writes. named is sorted.
func locksOfHold(grant grantinfo.Grant, token int64, named []string) (locks []string) {
	isNamed := func(lock string) bool {
		_, found := slices.BinarySearch(named, lock)
		return found
	}
	switch {
	case !slices.ContainsFunc(grant.Locks, isNamed): // the context is not that of the hold
		locks = grantinfo.LocksWith(token, named)
	case len(grant.Locks) > 1:
		locks = slices.Clone(grant.Locks)
	}
	// No holder can have stored a token under an invalid name.
	return slices.DeleteFunc(locks, func(lock string) bool { return !isValidName(lock) })
}

// explainWait adds a hint to the error of a call that has waited in vain, if names that its caller
// has not given may be the reason. SQLite has one writer at a time, whatever the names.
func (c call) explainWait(ctx context.Context, err error) error {
	hasWaited := errors.Is(ctx.Err(), context.DeadlineExceeded) || isLocked(err) || isLockTimeout(err)
	if !c.isWidened || !hasWaited || c.dialect == SQLite {
		return err
	}
	return fmt.Errorf("%w; the call checks all %d locks of its hold, so it also waits for an open Check of any of them;"+
		" to check only the given name, use DB.OnlyNamed", err, len(c.names))
}

func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

func isValidName(name string) bool {
	return name != "" && len(name) <= maxName && utf8.ValidString(name) && !strings.ContainsRune(name, 0)
}

// eachName calls step with a call for each name, until one fails.
func (c call) eachName(step func(call) error) error {
	for _, c.name = range c.names {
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
	case !isValidName(c.name):
		return fmt.Errorf("fence: invalid name %q: want 1 to %d bytes of UTF-8 without NUL", c.name, maxName)
	case c.due != nil && (c.due.Unix() < 0 || c.due.After(time.Unix(0, math.MaxInt64))):
		return fmt.Errorf("fence: invalid due time %v: want one between 1970 and 2262", *c.due)
	}
	return refuseGroup(c.name, c.grant)
}

func (c call) run(ctx context.Context, fn work) (committed bool, err error) {
	if err := c.eachName(call.validate); err != nil {
		return false, err
	}
	if fn == nil {
		return false, errors.New("fence: the function is nil")
	}
	c.aside = -2 - rand.Int64N(math.MaxInt64) // random, because an early commit leaves its row behind
	var tx *transaction
	passes := func(err error) bool {
		needsAnotherAttempt := err == errTokenGone || err == errScriptRefused || isTransient(err)
		return needsAnotherAttempt && !isRefusal(err)
	}
	attempt := func() (err error) {
		if c.DB, err = c.checkSchema(false, rowsOf(ctx, c.pool)); err == nil {
			tx, err = c.open(ctx)
		}
		return err
	}
	err = retry(ctx, passes, func() error { return pastResets(c.pool, attempt) })
	runs := c.runLogFor(c.grant)
	switch {
	case err == errRepeat:
		if runs.add(c) {
			return false, c.secondCall(c.grant)
		}
		return false, nil
	case isRefusal(err):
		return false, err
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return false, c.explainWait(ctx, fmt.Errorf("fence: begin a transaction for %q: %w (an earlier holder's transaction may still be open; see WithIdleTimeout)", c.name, withContext(ctx, err)))
	case err != nil:
		return false, c.explainWait(ctx, fmt.Errorf("fence: begin a transaction for %q: %w", c.name, c.explain(ctx, err)))
	}
	runs.add(c) // before the commit, for which a parallel call waits
	defer func() {
		if !committed {
			runs.remove(c)
		}
	}()
	err = c.finish(ctx, tx, fn)
	if err == nil && c.committed != nil {
		c.committed.add(c.service+c.name, c.token)
	}
	return err == nil, err
}

// pastResets repeats attempt after a reset, until it has tried a new connection: each reset removes one
// from the pool, and all others can be dead too. attempt must be safe to repeat after it has taken effect.
func pastResets(pool *sql.DB, attempt func() error) error {
	err := attempt()
	if !isReset(err) {
		return err
	}
	for left := pool.Stats().Idle + 1; left > 0 && isReset(err); left-- {
		err = attempt()
	}
	return err
}

// open returns a transaction during which the stored token is c.token.
func (c call) open(ctx context.Context) (*transaction, error) {
	tx, err := c.openUnopposed(ctx)
	switch {
	case err != errBusy:
		return tx, err
	case c.hasManyNames():
		err = c.storeBatches(ctx)
	default:
		err = c.eachName(func(c call) error { return c.storeToken(ctx) })
	}
	if err != nil {
		return nil, err
	}
	return c.begin(ctx, c.isolation, func(tx *transaction) error { return c.admit(ctx, tx) })
}

// storeToken commits c.token if it is new, after all transactions with lower tokens have ended.
func (c call) storeToken(ctx context.Context) error {
	q := c.readQuery() // this takes no lock. In MySQL, locking a missing row would block its neighbours
	if c.dialect == PostgreSQL {
		q = c.offerQuery(0)
	}
	if stored, err := c.check(c.peek(ctx, q.text, q.args...)); err != nil || stored {
		return err
	}
	return c.commitToken(ctx, c.name, func(tx *transaction, block bool) error { return c.raise(askOn(ctx, tx), block) })
}

// commitToken calls raise in a transaction of its own, when it is this caller's turn among the waiters for name.
func (c call) commitToken(ctx context.Context, name string, raise func(tx *transaction, block bool) error) error {
	level := sql.LevelReadCommitted
	if c.dialect == SQLite {
		level = sql.LevelDefault // its only one
	}
	return c.waiters.do(ctx, name, c.pool.Stats().MaxOpenConnections, func(block bool) error {
		tx, err := c.begin(ctx, level, func(tx *transaction) error { return raise(tx, block) })
		if err != nil {
			return err
		}
		defer tx.close()
		return tx.Commit()
	})
}

// raise stores c.token in the open transaction. Without block, it returns errBusy instead of waiting.
func (c call) raise(ask asker, block bool) error {
	block = block || c.sql.try == ""
	if block {
		if _, err := ask(c.sql.queue, c.name); err != nil {
			return err
		}
	}
	// Another worker of this holder may have been first. Storing again would wait for its work.
	seen, err := ask.query(c.readQuery())
	if stored, err := c.check(seen, err); err != nil || stored {
		return err
	}
	if !block {
		if locked, err := ask(c.sql.try, c.name); err != nil && !isLocked(err) {
			return err
		} else if locked == 0 {
			return errBusy
		}
	}
	_, err = ask.query(c.storeQuery(seen))
	return err
}

// hold checks that c.token is stored, and keeps it from changing until the transaction ends.
func (c call) hold(ask asker, s session) (err error) {
	switch {
	case s.galera():
		_, err = ask(c.sql.rewrite, c.name, c.name)
	case c.sql.lock != "":
		_, err = ask(c.sql.lock, c.name)
	}
	if err != nil {
		return err
	}
	return c.verify(ask)
}

// verify is the last step of hold.
func (c call) verify(ask asker) error {
	stored, err := c.check(ask.query(c.shareQuery()))
	if err == nil && !stored {
		return errTokenGone
	}
	return err
}

// admit prepares the transaction for the work.
func (c call) admit(ctx context.Context, tx *transaction) error {
	if c.dialect == PostgreSQL && !c.hasManyNames() {
		if admitted, err := c.admitPostgres(ctx, tx); err != nil || admitted {
			return err
		}
		return c.holdAndClaim(ctx, tx) // finds out why
	}
	if err := c.holdAndClaim(ctx, tx); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, c.sql.guard)
	return err
}

func (c call) holdAndClaim(ctx context.Context, tx *transaction) (err error) {
	if c.hasManyNames() {
		err = c.holdBatches(executorOn(ctx, tx), tx.session, c.names)
	} else {
		err = c.eachName(func(c call) error { return c.hold(askOn(ctx, tx), tx.session) })
	}
	if err != nil || c.due == nil {
		return err
	}
	return c.claimRun(ctx, tx)
}

// claimRun inserts the run, so that another call for the same due time waits. Where the work could
// commit early, it then moves the row aside. The lock on the due time stays, but no run would be stored.
func (c call) claimRun(ctx context.Context, tx *transaction) error {
	inserted, err := affected(tx.ExecContext(ctx, c.sql.record, c.name, c.due.UnixNano()))
	if err == nil && inserted == 0 {
		return errRepeat
	}
	if err == nil && c.sql.move != "" {
		_, err = tx.ExecContext(ctx, c.sql.move, c.aside, c.name, c.due.UnixNano())
	}
	return err
}

// restoreRun moves the row of claimRun back.
func (c call) restoreRun(ctx context.Context, tx *transaction) error {
	if c.due == nil || c.sql.move == "" {
		return nil
	}
	moved, err := affected(tx.ExecContext(ctx, c.sql.move, c.due.UnixNano(), c.name, c.aside))
	if err == nil && moved == 0 { // the work has deleted it, in a clean-up of old runs
		_, err = tx.ExecContext(ctx, c.sql.record, c.name, c.due.UnixNano())
	}
	return err
}

// check reports whether greatest, the stored token, is c.token. A higher one is ErrStale.
func (c call) check(greatest int64, err error) (stored bool, _ error) {
	if greatest < 0 && c.service != "" { // see serviceStatements
		return false, c.otherService(-greatest)
	}
	if greatest > c.token {
		return false, c.stale(greatest)
	}
	return greatest == c.token, err
}

// asker runs a statement, and returns the number in its result, or 0 if there is no row.
type asker func(query string, args ...any) (int64, error)

func askOn(ctx context.Context, r runner) asker {
	return func(query string, args ...any) (int64, error) {
		return scanNumber(r.QueryRowContext(ctx, query, args...))
	}
}

func scanNumber(row interface{ Scan(...any) error }) (n int64, err error) {
	if err = row.Scan(&n); errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	return n, err
}

// affected returns the number of rows of a result.
func affected(result sql.Result, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}
