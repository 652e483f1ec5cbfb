package recipes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"time"
)

// rowHistory is how long a row that is added again cannot repeat a due time.
const rowHistory = 7 * 24 * time.Hour

// Prune is the function of a daily job. It deletes fence's records of old runs, and the tokens of
// rows without a newer run. That lets no stale holder in, because each sweep also checks the token of r.Name.
// It is safe to repeat, and needs no token of its own.
func (r Rows) Prune(ctx context.Context, due time.Time, _ int64) error {
	const ofRows = "substr(name, 1, length(CAST($1 AS TEXT))) = $1" // LIKE would take a _ in the job's name for any character
	table := cmp.Or(r.FenceTable, "raftlock_fences")
	prefix, cutoff := r.fenceName(""), due.Add(-rowHistory).UnixNano()
	if _, err := r.DB.ExecContext(ctx, "DELETE FROM "+table+"_runs WHERE "+ofRows+" AND due < $2", prefix, cutoff); err != nil {
		return err
	}
	tx, err := r.DB.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	names, err := texts(tx.QueryContext(ctx, "DELETE FROM "+table+" AS tokens WHERE "+ofRows+
		" AND NOT EXISTS (SELECT 1 FROM "+table+"_runs runs WHERE runs.name = tokens.name) RETURNING name", prefix))
	if err != nil {
		return err
	}
	for _, name := range names { // a second row says which service has the name
		service := fmt.Sprintf("raftlock:service:%.16x", sha256.Sum256([]byte(name)))
		if _, err := tx.ExecContext(ctx, "DELETE FROM "+table+" WHERE name = $1", service); err != nil {
			return err
		}
	}
	return tx.Commit()
}

func texts(rows *sql.Rows, err error) (all []string, _ error) {
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var text string
		if err := rows.Scan(&text); err != nil {
			return nil, err
		}
		all = append(all, text)
	}
	return all, rows.Err()
}
