package sqldriver

import (
	"database/sql"
	"database/sql/driver"
	"io"
	"reflect"
)

// memoryRows is the result of a query in memory, so that reading it waits for nothing, and holds no lock.
type memoryRows struct{ sets []resultSet }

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

func (r *memoryRows) Next(row []driver.Value) error {
	set := &r.sets[0]
	if len(set.rows) == 0 {
		return io.EOF
	}
	for i, value := range set.rows[0] {
		row[i] = value
	}
	set.rows = set.rows[1:]
	return nil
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
