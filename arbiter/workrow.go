package arbiter

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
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

// One answer should have about loadBytes. That is fewRows of the largest usual size. manyRows is below
// the 1 000 parameters at which old SQLite fails, and MariaDB changes its plan.
const loadBytes, fewRows, manyRows = 1 << 20, 128, 960

// pager chooses how many rows to ask for, by the size of those before them.
type pager struct {
	rowBytes atomic.Int64 // the mean of the last answer; 0 if there was none
	timeouts atomic.Int32 // of requests for more than fewRows; each halves the limit, because large rows may follow small ones
}

func (p *pager) size(from int) int {
	rowBytes := int(p.rowBytes.Load())
	if from == 0 || rowBytes == 0 {
		return fewRows
	}
	return max(fewRows, min(loadBytes/rowBytes, manyRows>>p.timeouts.Load()))
}

func (p *pager) noteAnswer(rows [][]byte) {
	bytes := 0
	for _, row := range rows {
		bytes += len(row)
	}
	p.rowBytes.Store(int64(bytes / max(1, len(rows))))
}

func (p *pager) noteFailure(ctx context.Context, asked int) {
	if asked > fewRows && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		p.timeouts.Add(1)
	}
}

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
	size := s.pager.size(from)
	place, names := map[string]int{}, make([]any, size)
	for i := range names {
		names[i], place[s.workName(from+i)] = s.workName(from+i), i
	}
	work, versions, n := make([][]byte, size), make([]string, size), 0
	err := s.do(ctx, "read the finished work of", func(ctx context.Context, conn *connection, stmts *statements) error {
		rows, err := conn.QueryContext(ctx, stmts.loadWork(size), names...)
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
		s.pager.noteFailure(ctx, size)
		return nil, nil, err
	}
	s.pager.noteAnswer(work[:n])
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
