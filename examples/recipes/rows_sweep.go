package recipes

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/raftlock/raftlock/schedule"
)

const (
	rowWorkers = 8 // each needs a connection
	rowBatch   = 500
	rowTimeout = 15 * time.Second // a row that hangs holds up the next batch for this long
	rowCatchUp = time.Hour        // a late row drops the due times that it has missed by more than this
)

var errRowChanged = errors.New("the row was changed or removed")

type row struct {
	id, expression string
	due            int64
	failures       int
}

// Sweep is the function of the job r.Name. It works until no row is due. A row that fails does not fail the job.
func (r Rows) Sweep(ctx context.Context, _ time.Time, token int64) error {
	for now := time.Now(); ; {
		rows, err := r.dueRows(ctx, now)
		if err != nil || len(rows) == 0 {
			return err
		}
		errs := make([]error, len(rows))
		slots := make(chan struct{}, rowWorkers)
		var all sync.WaitGroup
		for i, row := range rows {
			slots <- struct{}{}
			all.Go(func() {
				defer func() { <-slots }()
				if err := r.attempt(ctx, token, row); err != nil && !errors.Is(err, errRowChanged) {
					errs[i] = r.backOff(ctx, token, row, err)
				}
			})
		}
		all.Wait()
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
}

func (r Rows) dueRows(ctx context.Context, now time.Time) (due []row, _ error) {
	rows, err := r.DB.QueryContext(ctx, "SELECT id, expression, due, failures FROM row_jobs WHERE job = $1 AND start_at <= $2 ORDER BY start_at LIMIT $3", r.Name, now.Unix(), rowBatch)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var row row
		if err := rows.Scan(&row.id, &row.expression, &row.due, &row.failures); err != nil {
			return nil, err
		}
		due = append(due, row)
	}
	return due, rows.Err()
}

// attempt commits a row's work together with its next due time.
func (r Rows) attempt(ctx context.Context, token int64, row row) (err error) {
	defer func() {
		if value := recover(); value != nil { // the job recovers only in its own goroutine
			err = fmt.Errorf("panic: %v", value)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, rowTimeout)
	defer cancel()
	due := time.Unix(row.due, 0)
	ran, err := r.Fenced.And(r.Name).Once(ctx, r.fenceName(row.id), token, due, func(tx *sql.Tx) error {
		if err := r.advance(ctx, tx, row); err != nil {
			return err
		}
		return r.Work(ctx, tx, row.id, due)
	})
	if ran || err != nil {
		return err
	}
	// The row was added again, with a due time that has committed.
	return r.Fenced.Tx(ctx, r.Name, token, func(tx *sql.Tx) error { return r.advance(ctx, tx, row) })
}

// unchanged selects the row only if it still is as the sweep has read it.
const unchanged = " WHERE job = $1 AND id = $2 AND expression = $3 AND due = $4"

func (r Rows) advance(ctx context.Context, tx *sql.Tx, row row) error {
	query, args := "DELETE FROM row_jobs", []any{r.Name, row.id, row.expression, row.due}
	if row.expression != "" {
		delay := r.delay(row.id)
		after := max(row.due, time.Now().Add(-delay-rowCatchUp).Unix())
		next, err := schedule.Next(row.expression, time.Unix(after, 0), 1)
		if err != nil {
			return err
		}
		query, args = "UPDATE row_jobs SET due = $5, start_at = $6, failures = 0", append(args, next[0].Unix(), next[0].Add(delay).Unix())
	}
	result, err := tx.ExecContext(ctx, query+unchanged, args...)
	if err != nil {
		return err
	}
	if n, err := result.RowsAffected(); err != nil || n == 0 {
		return cmp.Or(err, errRowChanged)
	}
	return nil
}

// backOff delays a row by a minute, and by twice as long after each further failure, up to an hour.
// It fails if the cause is not the row's, as with a lost lock or a database that is down.
func (r Rows) backOff(ctx context.Context, token int64, row row, cause error) error {
	retry := time.Now().Add(min(time.Minute<<min(row.failures, 6), time.Hour))
	err := r.Fenced.Tx(ctx, r.Name, token, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "UPDATE row_jobs SET start_at = $5, failures = failures + 1"+unchanged, r.Name, row.id, row.expression, row.due, retry.Unix())
		return err
	})
	if err == nil {
		slog.Warn("a row's job has failed", "job", r.Name, "id", row.id, "failures", row.failures+1, "error", cause)
	}
	return err
}
