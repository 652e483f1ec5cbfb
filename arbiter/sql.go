package arbiter

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/base/proof"
)

// SQL is like [OpenSQL], but borrows its connections from the application's pool. Prefer OpenSQL,
// because a shared pool cannot promise that the locks go on:
//
//   - From its first call until the member ends, the store keeps one connection of db, unless db is
//     limited to one. If that connection breaks while the pool is exhausted, the store waits for
//     another like any caller. With lib/pq, a connection to a dead host keeps its slot in the pool.
//   - After a failover that leaves the pool's idle connections silent, each of them costs one call,
//     which is an eighth of the grace period. Eight of them stop the locks for a while.
//   - While the pool has no idle connection, the reserved one may outlive its ConnMaxLifetime. It is
//     replaced when it breaks or loses its rights.
//   - In Oracle's MySQL, a write waits for a locked row as long as the pool's sessions allow.
//   - If a pooled connection has run SET search_path or USE, the store closes connections until it
//     gets an unchanged or a new one. An exhausted pool delays that, and so the member's start.
//
// The store chooses the table's schema as OpenSQL does. Behind pgxpool, as behind PgBouncer, a new
// connection may have a tenant's session. If tenants change the schema of such sessions, use [InSchema].
//
// The name has 1 to 256 bytes of UTF-8. Control characters and outer spaces are part of it, and the
// member logs a warning about them. SQL does not contact the database. If an argument is invalid,
// embed.Open and each method return an error that says so.
func SQL(db *sql.DB, dialect fence.Dialect, name string) Store {
	s := newSQLStore(sharedPool{db}, name)
	s.dialect, s.local = dialect, dialect == fence.SQLite
	_, err := Schema(dialect)
	s.invalid = errors.Join(s.invalid, err)
	if db == nil {
		s.invalid = errors.Join(s.invalid, errors.New("arbiter: the database is nil"))
	}
	return s
}

// Schema returns the statement that creates the table of [OpenSQL] and [SQL], as a script for a migration tool.
// It is one line, and has its only semicolon at the end. In PostgreSQL, it closes a new table to the roles
// anon, anonymous, web_anon and authenticated, whatever the default privileges.
func Schema(dialect fence.Dialect) (string, error) {
	s, err := statementsOf(dialect, tableName)
	if err != nil {
		return "", err
	}
	return s.createTable() + ";\n", nil
}

type sqlStore struct {
	reserve
	name     string
	schema   string        // "" unless the caller has named it
	dialect  fence.Dialect // 0 if the connections are the store's own, and it asks the server
	local    bool
	location string
	invalid  error

	sql      atomic.Pointer[statements] // set by the first call that finds the table's schema
	hadRow   atomic.Bool                // the table has had the row, which makes the choice of its schema final
	failed   atomic.Bool                // the last call has failed
	accepted atomic.Int32               // the index in loadWithPrimary of the statement that the server accepts
	exposure atomic.Pointer[string]     // nil until it has been checked
	pager    pager
}

const maxNameBytes = 256

func newSQLStore(pool pool, name string) *sqlStore {
	s := &sqlStore{reserve: reserve{pool: pool, idle: make(chan *connection, 1)}, name: strings.Clone(name)}
	if name == "" || len(name) > maxNameBytes || !utf8.ValidString(name) || strings.Contains(name, "\x00") {
		s.invalid = fmt.Errorf("arbiter: invalid name %.64q: want 1 to 256 bytes of UTF-8, without NUL", name)
	}
	return s
}

func (s *sqlStore) String() string { return fmt.Sprintf("row %q of table %s", s.name, tableName) }

func (s *sqlStore) Describe() Description {
	d := Description{Name: s.name, Invalid: s.invalid, KeepsSecrets: true, Local: s.local, Location: s.location, Route: s.route}
	if hasInvisibleCharacters(s.name) {
		d.Warnings = append(d.Warnings, fmt.Sprintf("the arbiter's name %q has control characters or outer spaces; an instance that spells it without them uses another record", s.name))
	}
	if warning := s.exposure.Load(); warning != nil && *warning != "" {
		d.Warnings = append(d.Warnings, *warning)
	}
	return d
}

func hasInvisibleCharacters(name string) bool {
	isInvisible := func(r rune) bool { return unicode.IsControl(r) || r == '\uFEFF' }
	return name != strings.TrimSpace(name) || strings.ContainsFunc(name, isInvisible)
}

func (s *sqlStore) Load(ctx context.Context) ([]byte, string, error) {
	r, err := s.load(ctx, func(ctx context.Context, conn *connection, stmts *statements) (row, error) {
		return stmts.readRow(ctx, conn, stmts.load, s.name)
	})
	return r.record, r.version.String, err
}

func (s *sqlStore) LoadFromPrimary(ctx context.Context) ([]byte, string, Primary, error) {
	r, err := s.load(ctx, s.readWithPrimary)
	return r.record, r.version.String, r.from, err
}

func (s *sqlStore) load(ctx context.Context, read func(context.Context, *connection, *statements) (row, error)) (row, error) {
	var r row
	err := s.do(ctx, "read", func(ctx context.Context, conn *connection, stmts *statements) (err error) {
		if r, err = read(ctx, conn, stmts); err == nil {
			proof.Tell(ctx, func() proof.Findings { return s.findProof(ctx, conn, stmts, r.version.String) })
		}
		return err
	})
	if err != nil {
		return row{}, err
	}
	if r.version.Valid && r.version.String == "" {
		return row{}, fmt.Errorf("%v has no version, so raftlock has not written it: delete the row, or use another name", s)
	}
	if r.version.Valid {
		s.hadRow.Store(true)
	}
	return r, nil
}

func (s *sqlStore) Swap(ctx context.Context, version string, record []byte) error {
	w := write{name: s.name, version: version, next: rand.Text(), content: string(record), closes: proof.IsClosing(ctx)}
	if version == "" && !s.hadRow.Load() {
		s.sql.Store(nil) // a migration may have added a table since, which instances that start now choose
	}
	return s.do(ctx, "write", w.run)
}

type query func(context.Context, *connection) error

// A rowQuery reads or writes the record.
type rowQuery func(context.Context, *connection, *statements) error

// do runs q on the reserved connection. If it returns an error, q may still be running.
//
// It repeats nothing that a connection has failed to do, so the caller sees each failure and each delay.
func (s *sqlStore) do(ctx context.Context, action string, q rowQuery) error {
	if s.invalid != nil {
		return s.invalid
	}
	attempt := func(ctx context.Context, conn *connection) error {
		err := s.runOn(ctx, conn, q)
		if needsNewSession(err) {
			discard(conn)
		}
		return err
	}
	err := s.run(ctx, attempt)
	if errors.Is(err, errUsedSession) {
		// Each attempt closes a connection that a tenant may have changed, so the last gets a new one.
		for left := s.pool.idleConnections(); left >= 0 && errors.Is(err, errUsedSession); left-- {
			err = s.run(ctx, attempt)
		}
	}
	s.failed.Store(err != nil && !errors.Is(err, ErrConflict))
	if err == nil {
		return nil
	}
	dialect := s.dialect
	if stmts := s.sql.Load(); stmts != nil {
		dialect = stmts.dialect
	} else if s.local {
		dialect = fence.SQLite // a writer can block even the first connection
	}
	return fmt.Errorf("%s %v: %s%w", action, s, advice(err, dialect), err)
}

func (s *sqlStore) runOn(ctx context.Context, conn *connection, q rowQuery) error {
	stmts, err := s.statements(ctx, conn)
	if err != nil {
		return err
	}
	if err := s.awaitTable(ctx, conn, stmts.dialect, stmts.table); err != nil {
		return err
	}
	run := withTable(stmts, q)
	if stmts.dialect == fence.MySQL {
		run = withAutocommit(run)
	}
	if err := run(ctx, conn); err != nil {
		return err
	}
	s.checkExposure(ctx, conn, stmts)
	return nil
}

// statements names the table with its schema, so that no later state of a session can redirect them.
func (s *sqlStore) statements(ctx context.Context, conn *connection) (*statements, error) {
	if stmts := s.sql.Load(); stmts != nil {
		return stmts, nil
	}
	dialect := s.dialect
	var err error
	if dialect == 0 {
		dialect, err = detectDialect(ctx, conn)
	}
	if err == nil {
		err = checkServer(ctx, conn, dialect)
	}
	if err != nil {
		return nil, err
	}
	table, err := s.findTable(ctx, conn, dialect)
	if err != nil {
		return nil, err
	}
	stmts, err := statementsOf(dialect, table)
	if err != nil {
		return nil, err
	}
	s.sql.CompareAndSwap(nil, &stmts)
	return cmp.Or(s.sql.Load(), &stmts), nil
}

// withTable creates the table if q misses it. It repeats q only after errors that have changed nothing.
func withTable(stmts *statements, q rowQuery) query {
	const longestPause = 32 * time.Millisecond // half a second in total
	return func(ctx context.Context, conn *connection) error {
		for pause := time.Duration(0); ; pause += time.Millisecond {
			err := q(ctx, conn, stmts)
			if pause > longestPause || !isMissingTable(err) && !isRolledBack(err) {
				return err
			}
			if isMissingTable(err) {
				_, err := conn.ExecContext(ctx, stmts.createInTime())
				if err != nil && !isCreateConflict(err) && !isRolledBack(err) {
					return fmt.Errorf("create the missing table: %w", err)
				}
			}
			time.Sleep(pause)
		}
	}
}

// withAutocommit turns MySQL's autocommit on while q runs. Without it, a read would see an old
// snapshot, and a write would never be committed.
func withAutocommit(q query) query {
	return func(ctx context.Context, conn *connection) error {
		var on bool
		if err := conn.QueryRowContext(ctx, "SELECT @@autocommit").Scan(&on); err != nil {
			return err
		}
		if on {
			return q(ctx, conn)
		}
		defer func() {
			if _, err := conn.ExecContext(ctx, "SET autocommit = 0"); err != nil {
				discard(conn)
			}
		}()
		// SET alone would commit what the application has left open on this connection.
		for _, statement := range []string{"ROLLBACK", "SET autocommit = 1"} {
			if _, err := conn.ExecContext(ctx, statement); err != nil {
				return err
			}
		}
		return q(ctx, conn)
	}
}

// discard closes a connection, so that the pool does not use it again.
func discard(conn *connection) { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }
