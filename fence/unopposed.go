package fence

import (
	"context"
	"database/sql"
)

// This file has the short ways to open a transaction, for the usual case that no earlier holder has one
// open. They never wait for such a holder. They return errBusy instead, and leave nothing open.

// openUnopposed returns a transaction during which the stored token is c.token, or errBusy.
func (c call) openUnopposed(ctx context.Context) (*transaction, error) {
	switch {
	case c.hasManyNames():
		return nil, errBusy
	case c.dialect == PostgreSQL && c.singleCommit:
		return c.openWithoutOffer(ctx)
	case c.dialect == MySQL || c.singleCommit:
		return c.openOnOneConnection(ctx)
	}
	return nil, errBusy
}

// openWithoutOffer guesses whether the token is new, because asking would take another round trip.
func (c call) openWithoutOffer(ctx context.Context) (*transaction, error) {
	var first func(context.Context, *transaction) (bool, error)
	switch {
	case c.committed.has(c.service+c.name, c.token):
		first = c.admitPostgres
	case c.isolation < sql.LevelRepeatableRead:
		first = c.claimPostgres
	default:
		return nil, errBusy
	}
	tx, err := c.begin(ctx, c.isolation, func(tx *transaction) error { return busyUnless(first(ctx, tx)) })
	if err != nil && ctx.Err() == nil { // the long way gets past conflicts and dead connections, and reports the rest
		return nil, errBusy
	}
	return tx, err
}

// openOnOneConnection reads MySQL's session only once.
func (c call) openOnOneConnection(ctx context.Context) (*transaction, error) {
	first := c
	first.name = c.names[0]
	read := first.readQuery()
	tx, greatest, err := c.connect(ctx, read.text, read.args...)
	if err != nil {
		return nil, err
	}
	var inside []query // the offers that the work's transaction makes
	err = c.eachName(func(c call) (err error) {
		if c.name != first.name {
			greatest, err = askOn(ctx, tx.conn).query(c.readQuery())
		}
		if stored, err := c.check(greatest, err); err != nil || stored {
			return err
		}
		onlyLocalLocks := tx.session.galera() // so a holder on another node could still commit
		switch {
		case c.dialect == MySQL && greatest == 0:
			return c.insertFirst(ctx, tx.conn)
		case c.singleCommit && !onlyLocalLocks:
			inside = append(inside, c.offerQuery(greatest))
			return nil
		}
		return c.offer(ctx, tx.conn, c.offerQuery(greatest))
	})
	if err != nil {
		tx.close()
		return nil, err
	}
	return c.beginOn(ctx, tx, c.isolation, func(tx *transaction) error {
		for _, offer := range inside {
			if err := c.offer(ctx, tx, offer); err != nil {
				return err
			}
		}
		err := c.admit(ctx, tx)
		if err == errRepeat && inside != nil { // a skipped run commits its token too
			return errBusy
		}
		return err
	})
}

// insertFirst commits the first token of a name in MySQL. offer would lock the missing row, which is a gap
// that other new names share, so their inserts would deadlock. store would wait for the work of another
// caller who has been first. This waits only for one whose Check has inserted the row, and not yet committed.
func (c call) insertFirst(ctx context.Context, r runner) error {
	first := c.firstQuery()
	_, err := r.ExecContext(ctx, first.text, first.args...)
	if err != nil && (isDuplicate(err) || isLocked(err) || isConflict(err)) {
		return errBusy
	}
	return err
}

// offer stores a new token in MySQL or SQLite.
func (c call) offer(ctx context.Context, r runner, offer query) error {
	rows, err := affected(r.ExecContext(ctx, offer.text, offer.args...))
	if c.dialect == SQLite {
		return err
	}
	if err != nil && (isLocked(err) || isConflict(err)) {
		return errBusy
	}
	return busyUnless(rows > 0, err)
}

func busyUnless(succeeded bool, err error) error {
	if err == nil && !succeeded {
		return errBusy
	}
	return err
}
