package arbiter

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"database/sql/driver"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/raftlock/raftlock/fence"
)

// identities returns the ways to ask a server for its identity, the best first. Each is a column of the read, because
// a pooler may send another statement to another server. The server builds the text, so it does not depend on the
// driver or on a session's settings.
//
// In PostgreSQL, the identity has the time of the last recovery: the server may have been a standby until then, or
// may not sync its commits. It also has the table's own ID, which changes when a dump is restored over it.
// A MySQL server that does not sync has its start, and so has a Galera node, or any server that cannot tell a restart from a failover.
func identities(dialect fence.Dialect, table string) []string {
	switch dialect {
	case fence.PostgreSQL:
		const (
			started = `extract(epoch FROM pg_postmaster_start_time())`
			// A recovery discards the statistics, and a clean shutdown keeps them.
			recovered = `coalesce(extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time()), ` + started + `)`
			// So does the clean shutdown of a standby, whose statistics are the primary's if it began as a cold copy. Restarted
			// as the primary, it also keeps the timeline. Until its next restart, it has replayed a log, but has received none.
			wasStandby = recovered + ` < ` + started + ` AND pg_last_wal_replay_lsn() IS NOT NULL AND pg_last_wal_receive_lsn() IS NULL`
			// The timeline in the control file lags behind a promotion.
			timeline = `(pg_control_system()).system_identifier::text || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8)`
		)
		since := func(seconds string) string {
			return `(` + seconds + ` * 1000000)::bigint::text || '/' || pg_typeof(NULL::` + table + `)::oid::text`
		}
		return []string{timeline + ` || '/' || ` + since(`CASE WHEN `+wasStandby+` THEN `+started+` ELSE `+recovered+` END`), since(started)}
	case fence.MySQL:
		// Recovery rolls back a commit that the binary log has lost.
		const syncs = `@@innodb_flush_log_at_trx_commit = 1 AND (@@sync_binlog = 1 OR NOT @@log_bin)`
		// Both terms count from the start of the statement, so the difference is exact.
		started := func(schema string) string {
			return `(SELECT unix_timestamp() - CAST(variable_value AS SIGNED) FROM ` + schema + `.global_status WHERE variable_name = 'Uptime')`
		}
		server := func(id, schema string) string {
			// Galera replaces a node's data with that of another, which may be stale.
			const isAlone = ` AND NOT EXISTS (SELECT 1 FROM %s.global_status WHERE variable_name = 'wsrep_gcomm_uuid')`
			return `concat(` + id + `, '/', @@server_id, '/', IF(` + syncs + fmt.Sprintf(isAlone, schema) + `, 0, ` + started(schema) + `))`
		}
		return []string{
			server(`@@server_uuid`, "performance_schema"), // MySQL
			server(`@@server_uid`, "information_schema"),  // MariaDB: a hash of the MAC address and the port
			`concat(@@server_uuid, '/', @@server_id, '/', IF(` + syncs + `, 0, NULL))`,
			`concat(@@hostname, '/', @@server_id, '/', ` + started("information_schema") + `)`,
		}
	}
	return nil
}

// A row is the result of a read.
type row struct {
	version sql.NullString
	record  []byte
	from    Primary
}

// readRow returns errReadOnly if the server is a replica.
func (s *statements) readRow(ctx context.Context, conn *connection, statement, name string) (row, error) {
	var (
		r        row
		readOnly bool
		identity sql.NullString
	)
	err := s.queryRow(ctx, conn, statement, name).Scan(&readOnly, &identity, &r.version, &r.record)
	if err != nil {
		return row{}, err
	}
	if readOnly {
		return row{}, errReadOnly
	}
	if identity.Valid {
		sum := sha256.Sum256([]byte(identity.String))
		r.from.ID = base64.RawURLEncoding.EncodeToString(sum[:12]) // short, because each write carries it
	}
	return r, nil
}

// readWithPrimary reads the row with the best statement that the server accepts, and remembers which.
// Servers refuse with all kinds of errors, so it tells a refusal from a failure by a plain read.
func (s *sqlStore) readWithPrimary(ctx context.Context, conn *connection, stmts *statements) (row, error) {
	if stmts.dialect == fence.SQLite {
		r, err := stmts.readRow(ctx, conn, stmts.load, s.name)
		r.from = Primary{ID: "sqlite"}
		return r, err
	}
	r, failure := stmts.readRow(ctx, conn, stmts.loadWithPrimary[s.accepted.Load()], s.name)
	if failure == nil {
		return r, nil
	}
	s.accepted.Store(0) // the next server may accept more
	plain, err := stmts.readRow(ctx, conn, stmts.load, s.name)
	if errors.Is(err, sql.ErrConnDone) || errors.Is(err, driver.ErrBadConn) {
		return row{}, failure // it says why the connection has ended
	}
	if err != nil {
		return row{}, err
	}
	for i, statement := range stmts.loadWithPrimary {
		if r, err := stmts.readRow(ctx, conn, statement, s.name); err == nil {
			s.accepted.Store(int32(i))
			return r, nil
		}
	}
	return plain, nil
}
