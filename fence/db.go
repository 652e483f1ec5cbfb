package fence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/dbsupport"
)

// A DB runs fenced transactions on a SQL database. It stores the highest token of each lock in
// a table of its own, and checks it there each time. It is safe for concurrent use. Share one DB for
// each pool, because it limits how many of its callers occupy a connection while they wait.
//
// With a new token, only one caller for each name waits in the database, and those use at most half of
// SetMaxOpenConns. Further names poll every 100 ms, which does not keep the old holder from beginning
// more transactions. All names poll in a pool of one, and a name does for a minute after a cancelled
// wait. In Oracle's MySQL, all callers wait in the database while an open [DB.Check] stores the very
// first token of their name.
//
// A DB refuses a server on which fencing cannot work, such as TiDB or a MySQL group with several primaries.
//
// DB is for exclusive locks. The holders of a read lock or a semaphore have different
// tokens at the same time, so all but the newest would get [ErrStale].
type DB struct {
	options
	pool    *sql.DB
	dialect Dialect
	sql     statements
	invalid error // of the arguments of NewDB

	and       []string // further names to check
	onlyNamed bool     // see OnlyNamed

	waiters        *waiters
	server         *atomic.Pointer[mysqlServer] // see mysqlServer
	isSupported    *atomic.Bool                 // see checkPostgresServer
	refusesScripts *atomic.Bool                 // see runScript
	checked        *atomic.Pointer[statements]  // see checkSchema
	committed      *recentTokens                // nil unless openWithoutOffer needs it
	runs           *runLog                      // for callers that do not pass their holder's context
}

// NewDB returns a DB that uses the connections of db. It does not contact the database.
// If an argument is invalid, every method returns an error that says so.
func NewDB(db *sql.DB, dialect Dialect, opts ...Option) *DB {
	d := &DB{pool: db, dialect: dialect, options: options{table: defaultTable, idle: defaultIdleTimeout}}
	d.waiters, d.runs = newWaiters(), new(runLog)
	d.server, d.isSupported = new(atomic.Pointer[mysqlServer]), new(atomic.Bool)
	d.refusesScripts, d.checked = new(atomic.Bool), new(atomic.Pointer[statements])
	for _, opt := range opts {
		opt(&d.options)
	}
	if d.singleCommit && dialect == PostgreSQL {
		d.committed = newRecentTokens()
	}
	if d.sql, d.invalid = d.statements(dialect); d.invalid == nil && db == nil {
		d.invalid = errors.New("fence: the database is nil")
	}
	return d
}

// Schema returns the statements of [DB.CreateTable] as a script for a migration tool.
// Each is one line, and has its only semicolon at the end.
func Schema(dialect Dialect, opts ...Option) (string, error) {
	d := NewDB(nil, dialect, opts...)
	if d.sql.schema == nil {
		return "", d.invalid
	}
	return strings.Join(d.sql.schema, ";\n") + ";\n", nil
}

// CreateTable creates the table of tokens and the table of [DB.Once], unless they exist.
// Several processes may call it at the same time. If both tables exist, it needs no right to create any.
// In PostgreSQL, a new table is closed to the roles anon, anonymous, web_anon and authenticated, whatever the default privileges.
func (d *DB) CreateTable(ctx context.Context) error {
	if d.invalid != nil {
		return d.invalid
	}
	_, _, err := d.readSession(ctx, d.pool, noQuery) // refuses an unsupported MySQL
	if err == nil {
		_, err = d.checkSchema(true, rowsOf(ctx, d.pool))
	}
	if err != nil {
		return fmt.Errorf("fence: create table %s: %w", d.table, d.explain(ctx, err))
	}
	for _, statement := range append([]string{d.sql.probe}, d.sql.schema...) {
		err := retry(ctx, isCreateConflict, func() error {
			_, err := d.pool.ExecContext(ctx, statement)
			return err
		})
		if err != nil && d.readTables(ctx) != nil { // the databases check rights before IF NOT EXISTS
			return fmt.Errorf("fence: create table %s: %w", d.table, d.explain(ctx, err))
		}
	}
	if _, err := d.peek(ctx, d.sql.read, ""); err != nil { // the name may be that of another table
		return fmt.Errorf("fence: check the columns of table %s: %w", d.table, explainTables(ctx, err))
	}
	return nil
}

func (d *DB) readTables(ctx context.Context) error {
	_, tokens := d.peek(ctx, d.sql.read, "")
	_, runs := d.peek(ctx, d.sql.noRuns)
	return cmp.Or(tokens, runs)
}

// And returns a DB whose transactions also check their token for the given names. The locks of
// client.And need it only if another process holds them. [DB.Once] stores the due time only
// under the name that is passed to it.
func (d *DB) And(names ...string) *DB {
	wider := *d
	wider.and = slices.Clip(d.and)
	for _, name := range names {
		wider.and = append(wider.and, strings.Clone(name))
	}
	return &wider
}

// OnlyNamed returns a DB whose transactions check only the name that they are given, and those of [DB.And],
// instead of all locks of the token's hold. Use it if each transaction needs only one lock of a set:
//
//	err := fenced.OnlyNamed().Tx(ctx, "article/17", token, reindex)
//
// Such a transaction writes one token, and does not wait for those of the hold's other names. It must not
// read or write what the other locks protect, because it can commit after they have got a new holder.
func (d *DB) OnlyNamed() *DB {
	narrower := *d
	narrower.onlyNamed = true
	return &narrower
}

// Tx calls fn in a transaction, for the holder of the lock name. Once fn has begun, no transaction
// with a lower token for that name commits, even if fn only reads or fails. If the database has
// seen a higher token, Tx returns [ErrStale] without calling fn. [SingleCommit] weakens the
// first guarantee, for a transaction that does not commit.
//
// Pass the holder's context, or one that is derived from it. If the name is in use by a service with
// another arbiter, Tx then returns [ErrOtherService], and stores nothing.
//
// If this process got the token for several locks with client.And, and the name is one of them, Tx checks the
// token for all of them. That works with any context. After the hold has ended, it works while the set is among
// the latest 8 MiB of sets, which the process remembers. See [DB.OnlyNamed].
//
// Tx calls fn at most once. It commits if fn returns nil. It rolls back if fn panics, if ctx ends,
// or if fn returns an error, which Tx then returns. If the commit gets no answer, the error
// matches [ErrOutcomeUnknown].
//
// Transactions with the same token run in parallel, except in SQLite and Galera. The first one with
// a new token waits for the open transactions of earlier holders; see [WithIdleTimeout].
//
// fn must close its rows, return the errors of its statements, and not end the transaction. In
// MySQL, a deadlock or a statement such as TRUNCATE ends it, and in SQLite a cancelled write does.
// Tx then returns [ErrTxEnded].
//
// A name has 1 to 256 bytes of UTF-8, without NUL. Names are compared byte by byte.
func (d *DB) Tx(ctx context.Context, name string, token int64, fn func(tx *sql.Tx) error) error {
	_, err := d.newCall(ctx, name, token, nil).run(ctx, onTx(fn))
	return err
}

// Once is like [DB.Tx], but commits at most once for each name and due time. It stores due in
// the transaction of fn. If that due time is already stored, it returns false and nil without calling fn.
// Due times may come in any order, and must lie between 1970 and 2262.
//
// ran reports whether this call has committed. It is false with any error, even though the commit may
// have taken effect after [ErrOutcomeUnknown]. After an error it is safe to call Once again, except after
// [ErrTxEnded]. After a success, another call of the same run with that name and due time returns [ErrSecondCall].
func (d *DB) Once(ctx context.Context, name string, token int64, due time.Time, fn func(tx *sql.Tx) error) (ran bool, err error) {
	return d.newCall(ctx, name, token, &due).run(ctx, onTx(fn))
}

// RawTx is like [DB.Tx], for a driver's own API, such as that of pgx. It passes fn the driver's
// connection, as [sql.Conn.Raw] does, with the transaction open. fn must not begin or end a
// transaction on the connection, nor use it after returning. A rollback waits until fn has returned.
func (d *DB) RawTx(ctx context.Context, name string, token int64, fn func(driverConn any) error) error {
	_, err := d.newCall(ctx, name, token, nil).run(ctx, onDriver(fn))
	return err
}

// RawOnce is like [DB.Once], but passes fn the driver's connection, as [DB.RawTx] does.
func (d *DB) RawOnce(ctx context.Context, name string, token int64, due time.Time, fn func(driverConn any) error) (ran bool, err error) {
	return d.newCall(ctx, name, token, &due).run(ctx, onDriver(fn))
}

// explain adds the cause to an error of one of the DB's own statements.
func (d *DB) explain(ctx context.Context, err error) error {
	if errors.Is(err, dbsupport.ErrUnsupported) {
		return err
	}
	try := func(query string) bool {
		_, err := d.pool.ExecContext(ctx, query)
		return err == nil
	}
	if try("SELECT 1") && !try(d.sql.probe) && ctx.Err() == nil {
		return fmt.Errorf("the database is not %v; check the dialect given to NewDB: %w", d.dialect, err)
	}
	return explainTables(ctx, err)
}

func explainTables(ctx context.Context, err error) error {
	if isMissingTable(err) {
		return fmt.Errorf("a table is missing; call CreateTable, or apply fence.Schema: %w", err)
	}
	if isDenied(err) {
		return fmt.Errorf("if the tables are another service's, give this one its own with fence.WithTable;"+
			" otherwise grant this role SELECT, INSERT and UPDATE on both, or let another role create them: %w", err)
	}
	return withContext(ctx, err)
}

// withContext adds the end of ctx to err, because drivers report it in their own ways.
func withContext(ctx context.Context, err error) error {
	if ended := ctx.Err(); ended != nil && !errors.Is(err, ended) {
		return fmt.Errorf("%w: %w", ended, err)
	}
	return err
}

// retry repeats attempt after errors that are expected to pass, with pauses of half a second in total.
func retry(ctx context.Context, passes func(error) bool, attempt func() error) error {
	const longestPause = 32 * time.Millisecond
	for pause := time.Duration(0); ; pause += time.Millisecond {
		err := attempt()
		if err == nil || !passes(err) || pause > longestPause {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}
