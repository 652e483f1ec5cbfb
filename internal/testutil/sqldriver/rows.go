package sqldriver

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"reflect"
)

// memoryRows is the result of a query in memory, so that reading it waits for nothing, and holds no lock.
type memoryRows struct {
	conn *conn
	sets []resultSet
	row  []any // the current one
}

var _ driver.RowsColumnScanner = (*memoryRows)(nil)

type resultSet struct {
	columns []*sql.ColumnType
	rows    [][]any
}

func (r *memoryRows) read(rows *sql.Rows) (err error) {
	defer rows.Close()
	for more := true; more; more = rows.NextResultSet() {
		var set resultSet
		if set.columns, err = rows.ColumnTypes(); err != nil {
			return err
		}
		for rows.Next() {
			row, targets := make([]any, len(set.columns)), make([]any, len(set.columns))
			for i := range row {
				targets[i] = &row[i]
			}
			if err := rows.Scan(targets...); err != nil {
				return err
			}
			set.rows = append(set.rows, row)
		}
		r.sets = append(r.sets, set)
	}
	return rows.Err()
}

func (r *memoryRows) Columns() (names []string) {
	for _, column := range r.sets[0].columns {
		names = append(names, column.Name())
	}
	return names
}

// database/sql does not call Next of rows that have NextRow.
func (r *memoryRows) Next([]driver.Value) error { return errors.ErrUnsupported }

func (r *memoryRows) NextRow() error {
	set := &r.sets[0]
	if len(set.rows) == 0 {
		return io.EOF
	}
	r.row, set.rows = set.rows[0], set.rows[1:]
	return nil
}

func (r *memoryRows) ScanColumn(ctx driver.ScanContext, i int, dest any) error {
	switch {
	case r.conn.types == nil || isStandardTarget(dest):
		return sql.ConvertAssign(ctx, dest, r.row[i])
	case !r.conn.isOpen(): // an abandoned call may still use the type map
		return sql.ErrConnDone
	}
	return scanWith(r.conn.types, r.column(i), r.row[i], dest)
}

func (r *memoryRows) NextResultSet() error {
	if !r.HasNextResultSet() {
		return io.EOF
	}
	r.sets = r.sets[1:]
	return nil
}

func (r *memoryRows) HasNextResultSet() bool { return len(r.sets) > 1 }
func (r *memoryRows) Close() error           { return nil }

func (r *memoryRows) column(i int) *sql.ColumnType            { return r.sets[0].columns[i] }
func (r *memoryRows) ColumnTypeDatabaseTypeName(i int) string { return r.column(i).DatabaseTypeName() }
func (r *memoryRows) ColumnTypeScanType(i int) reflect.Type   { return r.column(i).ScanType() }
func (r *memoryRows) ColumnTypeLength(i int) (int64, bool)    { return r.column(i).Length() }
func (r *memoryRows) ColumnTypeNullable(i int) (bool, bool)   { return r.column(i).Nullable() }

func (r *memoryRows) ColumnTypePrecisionScale(i int) (precision, scale int64, ok bool) {
	return r.column(i).DecimalSize()
}
