package arbiter

import (
	"context"
	"database/sql"
)

// A write is a compare-and-swap of one row.
type write struct {
	name, content string
	version, next string
	closes        bool // see stampClosed
}

func (w write) run(ctx context.Context, conn *connection, stmts *statements) error {
	var result sql.Result
	var err error
	if w.version == "" {
		result, err = conn.ExecContext(ctx, stmts.insert, w.next, w.content, w.name)
	} else {
		result, err = conn.ExecContext(ctx, stmts.update, w.next, w.content, w.name, w.version)
	}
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
	if err == nil && w.closes {
		w.stampClosed(ctx, conn, stmts)
	}
	return err
}
