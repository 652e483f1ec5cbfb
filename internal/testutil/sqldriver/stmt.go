package sqldriver

import (
	"bytes"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"

	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
)

// stmt is a statement of a conn. Outside of the transaction that has prepared it, it is sent as text.
type stmt struct {
	conn       *conn
	query      string
	prepared   *sql.Stmt
	preparedBy runner
}

func (s *stmt) ExecContext(ctx context.Context, named []driver.NamedValue) (driver.Result, error) {
	args := argumentsOf(named)
	var copied copiedResult
	st := &lockcheck.Statement{SQL: s.query, Args: named}
	err := s.conn.step(ctx, Exec, st, func() (err error) {
		var result sql.Result
		if runner := s.conn.runner(); runner == s.preparedBy {
			result, err = s.prepared.Exec(args...)
		} else {
			result, err = runner.ExecContext(context.Background(), s.query, args...)
		}
		if err == nil {
			copied.id, copied.idErr = result.LastInsertId()
			copied.rows, copied.rowsErr = result.RowsAffected()
			st.Rows = copied.rows
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return copied, nil
}

func (s *stmt) QueryContext(ctx context.Context, named []driver.NamedValue) (driver.Rows, error) {
	args := argumentsOf(named)
	copied := memoryRows{conn: s.conn}
	st := &lockcheck.Statement{SQL: s.query, Args: named}
	err := s.conn.step(ctx, Query, st, func() (err error) {
		var rows *sql.Rows
		if runner := s.conn.runner(); runner == s.preparedBy {
			rows, err = s.prepared.Query(args...)
		} else {
			rows, err = runner.QueryContext(context.Background(), s.query, args...)
		}
		if err == nil {
			err = copied.read(rows)
		}
		if err == nil {
			st.Rows = int64(len(copied.sets[0].rows))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &copied, nil
}

func (s *stmt) NumInput() int { return -1 }
func (s *stmt) Close() error  { return s.conn.callNow(s.prepared.Close) }

// database/sql calls neither Exec nor Query of a statement that takes contexts.
func (s *stmt) Exec([]driver.Value) (driver.Result, error) { return nil, errors.ErrUnsupported }
func (s *stmt) Query([]driver.Value) (driver.Rows, error)  { return nil, errors.ErrUnsupported }

func argumentsOf(named []driver.NamedValue) (args []any) {
	for _, arg := range named {
		if buffer, ok := arg.Value.([]byte); ok {
			arg.Value = bytes.Clone(buffer) // the call may outlast its caller
		}
		args = append(args, sql.Named(arg.Name, arg.Value))
	}
	return args
}

type copiedResult struct {
	id, rows       int64
	idErr, rowsErr error
}

func (r copiedResult) LastInsertId() (int64, error) { return r.id, r.idErr }
func (r copiedResult) RowsAffected() (int64, error) { return r.rows, r.rowsErr }
