package arbiter

import (
	"context"
	"crypto/rand"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/raftlock/raftlock/fence"
)

// SQL returns a store that keeps the record in one row of the table raftlock_arbiter. The name
// identifies the row, and has 1 to 256 bytes of UTF-8. SQL does not contact the database. If an
// argument is invalid, embed.Open and each method return an error that says so.
//
// The store needs the rights SELECT, INSERT and UPDATE on the table. It creates the table if that
// is missing, or you apply [Schema]. db must lead to the primary: a read-only server is refused.
//
// From its first call until the member ends, the store keeps one connection of db, unless db is
// limited to one. If that connection breaks while the pool is exhausted, the store waits for another
// like any caller. To rule that out, or if db has only one connection, give it a sql.DB of its own.
//
// The store keeps no state in a session, so it works behind PgBouncer in transaction mode.
// There, turn off the prepared statements of your driver, and keep a server connection free.
func SQL(db *sql.DB, dialect fence.Dialect, name string) Store {
	s := &sqlStore{reserve: reserve{pool: db, idle: make(chan *sql.Conn, 1)}, dialect: dialect, name: name}
	s.sql, s.invalid = statementsOf(dialect)
	if db == nil {
		s.invalid = errors.Join(s.invalid, errors.New("arbiter: the database is nil"))
	}
	if name == "" || len(name) > 256 || !utf8.ValidString(name) || strings.Contains(name, "\x00") {
		s.invalid = errors.Join(s.invalid, fmt.Errorf("arbiter: invalid name %.64q: want 1 to 256 bytes of UTF-8, without NUL", name))
	}
	return s
}

// Schema returns the statement that creates the table of [SQL], as a script for a migration tool.
func Schema(dialect fence.Dialect) (string, error) {
	s, err := statementsOf(dialect)
	if err != nil {
		return "", err
	}
	return s.schema + ";\n", nil
}

type sqlStore struct {
	reserve
	dialect fence.Dialect
	name    string
	sql     statements
	invalid error
}

func (s *sqlStore) String() string  { return fmt.Sprintf("row %q of table %s", s.name, table) }
func (s *sqlStore) Validate() error { return s.invalid }

func (s *sqlStore) Load(ctx context.Context) ([]byte, string, error) {
	var record []byte
	var version sql.NullString
	err := s.do(ctx, "read", func(ctx context.Context, conn *sql.Conn) error {
		var readOnly bool
		err := conn.QueryRowContext(ctx, s.sql.load, s.name).Scan(&readOnly, &version, &record)
		if err == nil && readOnly {
			return errReadOnly
		}
		return err
	})
	if err != nil {
		return nil, "", err
	}
	if version.Valid && version.String == "" {
		return nil, "", fmt.Errorf("%v has no version, so raftlock has not written it: delete the row, or use another name", s)
	}
	return record, version.String, nil
}

func (s *sqlStore) Swap(ctx context.Context, version string, record []byte) error {
	text, args := s.sql.insert, []any{rand.Text(), string(record), s.name}
	if version != "" {
		text, args = s.sql.update, append(args, version)
	}
	return s.do(ctx, "write", func(ctx context.Context, conn *sql.Conn) error {
		result, err := conn.ExecContext(ctx, text, args...)
		if matches(err, "Error 1062") { // MySQL's duplicate key
			return ErrConflict
		}
		if err != nil {
			return err
		}
		rows, err := result.RowsAffected()
		if err == nil && rows == 0 {
			return ErrConflict
		}
		return err
	})
}

type query func(context.Context, *sql.Conn) error

// do runs q on the reserved connection. If it returns an error, q may still be running.
func (s *sqlStore) do(ctx context.Context, action string, q query) error {
	if s.invalid != nil {
		return s.invalid
	}
	q = s.withTable(q)
	if s.dialect == fence.MySQL {
		q = withAutocommit(q)
	}
	err := s.run(ctx, func(ctx context.Context, conn *sql.Conn) error {
		err := q(ctx, conn)
		if isReadOnly(err) {
			discard(conn) // after a failover, a new connection reaches the new primary
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%s %v: %s%w", action, s, advice(err, s.dialect), err)
	}
	return nil
}

// withTable creates the table if q misses it. It repeats q only after errors that have changed nothing.
func (s *sqlStore) withTable(q query) query {
	const longestPause = 32 * time.Millisecond // half a second in total
	return func(ctx context.Context, conn *sql.Conn) error {
		for pause := time.Duration(0); ; pause += time.Millisecond {
			err := q(ctx, conn)
			if pause > longestPause || !isMissingTable(err) && !isRolledBack(err) {
				return err
			}
			if isMissingTable(err) {
				_, err := conn.ExecContext(ctx, s.sql.schema)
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
	return func(ctx context.Context, conn *sql.Conn) error {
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
func discard(conn *sql.Conn) { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }
