package arbiter

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
)

// A WorkStore is a [Store] that keeps finished work in numbered rows beside the record, so that a cluster can
// have any amount of it. The SQL stores of this package are such. Any other store has a limited copy in the record.
//
// All instances of a cluster must agree on this: an instance whose store has no rows refuses a record that refers
// to rows. Content, versions and errors are as for the record. Rows count from 0, and are never deleted.
type WorkStore interface {
	Store

	// LoadWork returns the rows from a number on, or the first few of them. A missing one has the version "".
	// It returns none if no row follows.
	LoadWork(ctx context.Context, from int) (work [][]byte, versions []string, err error)

	// WorkVersion returns the version of a row without its content, or "" if it is missing.
	WorkVersion(ctx context.Context, row int) (string, error)

	// SwapWork is Swap for a row. It returns the new version.
	SwapWork(ctx context.Context, row int, version string, work []byte) (next string, err error)
}

// rowsPerLoad bounds one answer to about a megabyte.
const rowsPerLoad = 128

// workName is the name of such a row. It is part of the stored format. The number has a fixed width,
// and comes with a prefix of its own, so no two clusters have a name in common.
func (s *sqlStore) workName(row int) string {
	prefix, suffix := "raftlock:work:", ""
	if row > 0 {
		prefix, suffix = "raftlock:work+", fmt.Sprintf(":%07d", row)
	}
	if len(prefix+s.name+suffix) <= maxNameBytes {
		return prefix + s.name + suffix
	}
	return fmt.Sprintf("%s%x%s", prefix, sha256.Sum256([]byte(s.name)), suffix)
}

func (s *sqlStore) LoadWork(ctx context.Context, from int) ([][]byte, []string, error) {
	place, names := map[string]int{}, make([]any, rowsPerLoad)
	for i := range names {
		names[i], place[s.workName(from+i)] = s.workName(from+i), i
	}
	work, versions, n := make([][]byte, rowsPerLoad), make([]string, rowsPerLoad), 0
	err := s.do(ctx, "read the finished work of", func(ctx context.Context, conn *connection, stmts *statements) error {
		rows, err := conn.QueryContext(ctx, stmts.loadWork, names...)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var name, version string
			var data []byte
			if err := rows.Scan(&name, &version, &data); err != nil {
				return err
			}
			work[place[name]], versions[place[name]], n = data, version, max(n, place[name]+1)
		}
		return rows.Err()
	})
	if err != nil {
		return nil, nil, err
	}
	return work[:n], versions[:n], nil
}

func (s *sqlStore) WorkVersion(ctx context.Context, row int) (string, error) {
	var version string
	err := s.do(ctx, "check the finished work of", func(ctx context.Context, conn *connection, stmts *statements) error {
		err := stmts.queryRow(ctx, conn, stmts.version, s.workName(row)).Scan(&version)
		if errors.Is(err, sql.ErrNoRows) {
			return nil
		}
		return err
	})
	if err != nil {
		return "", err
	}
	return version, nil
}

func (s *sqlStore) SwapWork(ctx context.Context, row int, version string, work []byte) (string, error) {
	w := write{name: s.workName(row), version: version, next: rand.Text(), content: string(work)}
	if err := s.do(ctx, "write the finished work of", w.run); err != nil {
		return "", err
	}
	return w.next, nil
}
