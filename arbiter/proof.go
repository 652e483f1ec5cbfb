package arbiter

import (
	"context"
	"strings"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/base/proof"
)

// This file has what spares a start its wait for a repair of the record: see package proof. Each statement may fail,
// for example without the right to read a catalog. The start then waits.

// stampSeparator follows the random part of a version that has a stamp.
const stampSeparator = "@"

// placeOfRow is a text that changes whenever a row of PostgreSQL may have been away from its readers. A server from
// a physical backup, or a promoted standby, has another start. A database, schema or table that was copied
// has another ID, and one that was renamed, even back to its name, has a newer row in its catalog.
const placeOfRow = `(extract(epoch FROM pg_catalog.pg_postmaster_start_time()) * 1000000)::bigint || '/' ||
	(SELECT d.oid || '.' || d.xmin FROM pg_catalog.pg_database d WHERE d.datname = pg_catalog.current_database()) || '/' ||
	(SELECT n.oid || '.' || n.xmin || '/' || c.oid || '.' || c.xmin
		FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = a.tableoid)`

// stampClosed adds the row's place, and the ID of this very transaction, to the version of a closing write. Whatever
// restores the row gives it another xmin. The stamp is a write of its own, so that it cannot make the closing write fail.
func (w write) stampClosed(ctx context.Context, conn *connection, stmts *statements) {
	if stmts.dialect != fence.PostgreSQL {
		return
	}
	stamp := `pg_catalog.txid_current() % 4294967296 || '/' || ` + placeOfRow
	_, _ = conn.ExecContext(ctx, `UPDATE `+stmts.table+` a SET version = a.version || '`+stampSeparator+`' || `+stamp+
		` WHERE a.name = $1 AND a.version = $2 AND `+postgresLockWait+` IS NOT NULL`, w.name, w.next)
}

// findProof follows a read of the record.
func (s *sqlStore) findProof(ctx context.Context, conn *connection, stmts *statements, version string) (found proof.Findings) {
	switch _, stamp, hasStamp := strings.Cut(version, stampSeparator); {
	case stmts.dialect == fence.SQLite:
		found.Name = s.name
		_ = conn.QueryRowContext(ctx, `SELECT file FROM pragma_database_list WHERE name = 'main'`).Scan(&found.File)
	case stmts.dialect == fence.PostgreSQL && hasStamp:
		_ = conn.QueryRowContext(ctx, `SELECT a.version FROM `+stmts.table+` a WHERE a.name = $1 AND a.xmin || '/' || `+placeOfRow+` = $2`,
			s.name, stamp).Scan(&found.ClosedVersion)
	}
	return found
}
