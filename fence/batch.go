package fence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
)

// A hold can have thousands of names. A call with more than fewNames handles them in batches, in the order of the
// names. That takes a few more statements than one name does, but none for each name.
const (
	fewNames = 16
	// batchSize bounds the parameters of a statement, and the advisory locks that PostgreSQL needs to store a token.
	// With the rows of their service, the names stay below 1000, from which MariaDB turns IN into a join.
	batchSize = 400
)

func (c call) hasManyNames() bool { return len(c.names) > fewNames }

// An executor runs the statements of batches on a connection or in a transaction.
type executor struct {
	row  func(query string, args ...any) scanner
	rows func(query string, args ...any) (*sql.Rows, error) // nil for pgx; PostgreSQL needs only row
}

func executorOn(ctx context.Context, r runner) executor {
	return executor{
		row:  func(query string, args ...any) scanner { return r.QueryRowContext(ctx, query, args...) },
		rows: func(query string, args ...any) (*sql.Rows, error) { return r.QueryContext(ctx, query, args...) },
	}
}

func (e executor) ask(query string, args ...any) (int64, error) {
	return scanNumber(e.row(query, args...))
}

func (e executor) query(q query) (int64, error) { return e.ask(q.text, q.args...) }

// batchStatements do for several names what those of type statements do for one.
type batchStatements interface {
	// read returns the numbers in the rows, with 0 for a missing one. With latest, it must not use an old snapshot.
	read(e executor, rows []string, latest bool) ([]int64, error)
	queue(names []string) query
	// try takes the locks of queue and lock. It returns 0, or fails with isLocked, if it would wait.
	try(names []string) query
	// lock waits for those who share the tokens, and keeps others from storing one. rows is the result of call.rowsFor.
	lock(names, rows []string) query
	// write sets the numbers in the rows.
	write(rows []string, numbers []int64) query
	// share counts the names that have the token, which cannot change until the transaction ends.
	share(e executor, s session, names []string, token int64) (int64, error)
}

// rowsFor returns the names, and then the rows of their service if the caller has one.
func (c call) rowsFor(names []string) []string {
	rows := slices.Clone(names)
	if c.service != "" {
		for _, name := range names {
			rows = append(rows, serviceRow(name))
		}
	}
	return rows
}

// lacking returns those of the names that have a lower token than c.token. It fails as check does.
func (c call) lacking(e executor, names []string, latest bool) (lacking []string, _ error) {
	own := serviceID(c.service)
	for batch := range slices.Chunk(names, batchSize) {
		numbers, err := c.sql.batch.read(e, c.rowsFor(batch), latest)
		if err != nil {
			return nil, err
		}
		tokens, services := numbers[:len(batch)], numbers[len(batch):]
		for i, token := range tokens {
			if len(services) > 0 && services[i] != 0 && services[i] != own {
				token = -token // as in signedToken
			}
			c.name = batch[i]
			if stored, err := c.check(token, nil); err != nil {
				return nil, err
			} else if !stored {
				lacking = append(lacking, c.name)
			}
		}
	}
	return lacking, nil
}

// peekLacking is lacking for all names, outside a transaction.
func (c call) peekLacking(ctx context.Context) ([]string, error) {
	tx, _, err := c.connect(ctx, noQuery)
	if err != nil {
		return nil, err
	}
	defer tx.close()
	return c.lacking(executorOn(ctx, tx.conn), c.names, false)
}

// storeBatches is storeToken for all names. Each batch has a commit of its own.
func (c call) storeBatches(ctx context.Context) error {
	lacking, err := c.peekLacking(ctx)
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(lacking, batchSize) {
		err := c.commitToken(ctx, batch[0], func(tx *transaction, block bool) error {
			return c.raiseBatch(executorOn(ctx, tx), batch, block)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// raiseBatch is raise for a batch.
func (c call) raiseBatch(e executor, names []string, block bool) error {
	block = block || c.sql.try == ""
	if block {
		if _, err := e.query(c.sql.batch.queue(names)); err != nil {
			return err
		}
	}
	// Another worker of this holder may have been first. Locking its names would wait for its work.
	names, err := c.lacking(e, names, false)
	if err != nil || len(names) == 0 {
		return err
	}
	if !block {
		if locked, err := e.query(c.sql.batch.try(names)); err != nil && !isLocked(err) {
			return err
		} else if locked == 0 {
			return errBusy
		}
	}
	return c.lockAndStore(e, c.sql.batch.lock(names, c.rowsFor(names)), names)
}

// lockAndStore reads the tokens under the lock, because one may have been stored during the wait for it.
func (c call) lockAndStore(e executor, lock query, names []string) error {
	if _, err := e.query(lock); err != nil {
		return err
	}
	names, err := c.lacking(e, names, true)
	if err != nil || len(names) == 0 {
		return err
	}
	rows := c.rowsFor(names)
	numbers := slices.Concat(slices.Repeat([]int64{c.token}, len(names)), slices.Repeat([]int64{serviceID(c.service)}, len(rows)-len(names)))
	_, err = e.query(c.sql.batch.write(rows, numbers))
	return err
}

// holdBatches is hold for the names. It returns errTokenGone for a higher token, too.
func (c call) holdBatches(e executor, s session, names []string) error {
	for batch := range slices.Chunk(names, batchSize) {
		if held, err := c.sql.batch.share(e, s, batch, c.token); err != nil {
			return err
		} else if held != int64(len(batch)) {
			return errTokenGone
		}
	}
	return nil
}

// checkBatchesPostgres is checkPostgres for all names.
func (c call) checkBatchesPostgres(e executor) error {
	for batch := range slices.Chunk(c.names, batchSize) {
		lacking, err := c.lacking(e, batch, false)
		if err == nil && len(lacking) > 0 {
			if err = needFreshSnapshots(e.ask); err == nil {
				err = c.raiseBatch(e, lacking, true)
			}
		}
		if err == nil {
			err = c.holdBatches(e, session{}, batch)
		}
		switch {
		case errors.Is(err, errTokenGone):
			_, refusal := c.lacking(e, batch, false)
			return cmp.Or(refusal, err)
		case hasState(err, "53200"):
			return fmt.Errorf("a new token needs two of PostgreSQL's locks for each of the %d names; store it first,"+
				" by calling Tx with an empty function, or raise max_locks_per_transaction: %w", len(c.names), err)
		case err != nil:
			return err
		}
	}
	return nil
}

// checkBatchesByWriting is checkByWriting for all names.
func (c call) checkBatchesByWriting(e executor, s session, waitSeconds int64) error {
	for batch := range slices.Chunk(c.names, batchSize) {
		lock := c.withLockWait(c.sql.batch.lock(batch, c.rowsFor(batch)), waitSeconds)
		if err := c.lockAndStore(e, lock, batch); err != nil {
			return err
		}
	}
	return c.holdBatches(e, s, c.names)
}
