package testcluster

import (
	"bytes"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
)

// sqlStmt is a statement of a sqlConn. Outside of the transaction that has prepared it, it is sent as text.
type sqlStmt struct {
	conn       *sqlConn
	query      string
	prepared   *sql.Stmt
	preparedBy sqlRunner
}

func (s *sqlStmt) ExecContext(ctx context.Context, named []driver.NamedValue) (driver.Result, error) {
	args := argumentsOf(named)
	var copied sqlResult
	err := s.conn.step(ctx, sqlExec, s.query, func() (err error) {
		var result sql.Result
		if runner := s.conn.runner(); runner == s.preparedBy {
			result, err = s.prepared.Exec(args...)
		} else {
			result, err = runner.ExecContext(context.Background(), s.query, args...)
		}
		if err == nil {
			copied.id, copied.idErr = result.LastInsertId()
			copied.rows, copied.rowsErr = result.RowsAffected()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return copied, nil
}

func (s *sqlStmt) QueryContext(ctx context.Context, named []driver.NamedValue) (driver.Rows, error) {
	args := argumentsOf(named)
	var copied sqlRows
	err := s.conn.step(ctx, sqlQuery, s.query, func() (err error) {
		var rows *sql.Rows
		if runner := s.conn.runner(); runner == s.preparedBy {
			rows, err = s.prepared.Query(args...)
		} else {
			rows, err = runner.QueryContext(context.Background(), s.query, args...)
		}
		if err != nil {
			return err
		}
		return copied.read(rows)
	})
	if err != nil {
		return nil, err
	}
	return &copied, nil
}

func (s *sqlStmt) NumInput() int { return -1 }
func (s *sqlStmt) Close() error  { return s.conn.callNow(s.prepared.Close) }

// database/sql calls neither Exec nor Query of a statement that takes contexts.
func (s *sqlStmt) Exec([]driver.Value) (driver.Result, error) { return nil, errors.ErrUnsupported }
func (s *sqlStmt) Query([]driver.Value) (driver.Rows, error)  { return nil, errors.ErrUnsupported }

func argumentsOf(named []driver.NamedValue) (args []any) {
	for _, arg := range named {
		if buffer, ok := arg.Value.([]byte); ok {
			arg.Value = bytes.Clone(buffer) // the call may outlast its caller
		}
		args = append(args, sql.Named(arg.Name, arg.Value))
	}
	return args
}

type sqlResult struct {
	id, rows       int64
	idErr, rowsErr error
}

func (r sqlResult) LastInsertId() (int64, error) { return r.id, r.idErr }
func (r sqlResult) RowsAffected() (int64, error) { return r.rows, r.rowsErr }
