package recipes

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/schedule"
)

// RowsSchema is for PostgreSQL and SQLite. All values of Rows share the table. Times are seconds since 1970.
const RowsSchema = `
CREATE TABLE row_jobs (
	job        TEXT NOT NULL,
	id         TEXT NOT NULL,
	expression TEXT NOT NULL,   -- empty for work that is due only once
	due        BIGINT NOT NULL,
	start_at   BIGINT NOT NULL, -- due, plus the row's delay or a backoff
	failures   INTEGER NOT NULL DEFAULT 0,
	PRIMARY KEY (job, id));
CREATE INDEX row_jobs_start_at ON row_jobs (job, start_at)`

// Rows is a job for each row of a table. The cluster knows only the job that sweeps the table,
// so a row costs no lock, no goroutine and no memory while it is not due.
//
// If a machine dies during a sweep, another goes on after the TTL, with the rows that have not committed.
//
// Do not use it for work that takes minutes, or that must start on the second.
type Rows struct {
	Name   string // of the job, such as "shop/digests"
	DB     *sql.DB
	Fenced *fence.DB
	// FenceTable is the name that Fenced has got with fence.WithTable, if any. It becomes part of Prune's SQL.
	FenceTable string
	// Spread delays each row by its own fixed part of this. Rows start with a sweep, so make it several
	// times the interval of the sweeps, but less than that of the rows.
	Spread time.Duration

	// Work commits at most once for each row and due time. What it does outside tx can happen twice.
	Work func(ctx context.Context, tx *sql.Tx, id string, due time.Time) error
}

// Set adds a row, or changes its expression, which drops a due time that the row still owes.
// With the same expression, it changes nothing.
func (r Rows) Set(ctx context.Context, id, expression string) error {
	next, err := schedule.Next(expression, time.Now(), 1)
	if err != nil {
		return err
	}
	return r.store(ctx, id, expression, next[0], r.delay(id))
}

// SetOnce adds or replaces a row that is due only once. It is deleted when its work has committed.
func (r Rows) SetOnce(ctx context.Context, id string, due time.Time) error {
	if due.Year() < 1971 || due.Year() > 2261 {
		return fmt.Errorf("the due time %v is not between 1971 and 2261", due)
	}
	return r.store(ctx, id, "", due, 0)
}

func (r Rows) store(ctx context.Context, id, expression string, due time.Time, delay time.Duration) error {
	if len(r.fenceName(id)) > 256 {
		return errors.New("the ID is too long: with the job's name, it may have 251 bytes")
	}
	_, err := r.DB.ExecContext(ctx, `INSERT INTO row_jobs (job, id, expression, due, start_at) VALUES ($1, $2, $3, $4, $5)
		ON CONFLICT (job, id) DO UPDATE SET expression = $3, due = $4, start_at = $5, failures = 0
		WHERE row_jobs.expression <> $3 OR $3 = ''`, r.Name, id, expression, due.Unix(), due.Add(delay).Unix())
	return err
}

// Remove deletes a row. When it has returned, no work for that row commits.
func (r Rows) Remove(ctx context.Context, id string) error {
	_, err := r.DB.ExecContext(ctx, "DELETE FROM row_jobs WHERE job = $1 AND id = $2", r.Name, id)
	return err
}

// fenceName has no slash after the job's name, or Prune would delete the token of a lock such as "shop/digests/weekly".
func (r Rows) fenceName(id string) string { return r.Name + ":row:" + id }

// delay is the same on all instances, and for each due time.
func (r Rows) delay(id string) time.Duration {
	seconds := max(1, uint32(r.Spread/time.Second))
	return time.Duration(crc32.ChecksumIEEE([]byte(id))%seconds) * time.Second
}
