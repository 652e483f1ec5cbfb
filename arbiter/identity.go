package arbiter

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"database/sql/driver"
	"encoding/base64"
	"errors"
	"time"

	"github.com/raftlock/raftlock/fence"
)

// identityColumns returns the ways to ask a server for its identity, and for its time and its start in
// microseconds, the best first. They are columns of the read, because a pooler may send another statement to another
// server. The server builds the text, so it does not depend on the driver or on a session's settings.
//
// A server that does not sync its commits can lose some in a crash. So its identity has the time of its last
// crash, or in MySQL that of its start. One that cannot tell a restart from a failover has its start, too.
// In PostgreSQL, the identity also has the table's own ID, which changes when a dump is restored over it.
func identityColumns(dialect fence.Dialect, table string) []string {
	switch dialect {
	case fence.PostgreSQL:
		const (
			started = `(extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint`
			clock   = `, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint AS t, `
			// A crash discards the statistics, and a clean shutdown keeps them.
			crashed = `coalesce((extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time()) * 1000000)::bigint, ` + started + `)`
			// The timeline in the control file lags behind a promotion.
			timeline = `(pg_control_system()).system_identifier::text || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8)`
		)
		rest := ` || '/' || pg_typeof(NULL::` + table + `)::oid::text AS p` + clock + started + ` AS s`
		return []string{
			timeline + ` || CASE current_setting('fsync') WHEN 'on' THEN '' ELSE '/' || ` + crashed + `::text END` + rest,
			started + `::text` + rest,
			`NULL AS p` + clock + `NULL AS s`,
		}
	case fence.MySQL:
		clocks := func(started string) string {
			return `, unix_timestamp() * 1000000 AS t, ` + started + ` * 1000000 AS s`
		}
		// Recovery rolls back a commit that the binary log has lost.
		const syncs = `@@innodb_flush_log_at_trx_commit = 1 AND (@@sync_binlog = 1 OR NOT @@log_bin)`
		// Both terms count from the start of the statement, so the difference is exact.
		started := func(schema string) string {
			return `(SELECT unix_timestamp() - CAST(variable_value AS SIGNED) FROM ` + schema + `.global_status WHERE variable_name = 'Uptime')`
		}
		server := func(id, started string) string {
			return `concat(` + id + `, '/', @@server_id, '/', IF(` + syncs + `, 0, ` + started + `)) AS p` + clocks(started)
		}
		return []string{
			server(`@@server_uuid`, started("performance_schema")), // MySQL
			server(`@@server_uid`, started("information_schema")),  // MariaDB: a hash of the MAC address and the port
			server(`@@server_uuid`, `NULL`),
			`concat(@@hostname, '/', @@server_id, '/', ` + started("information_schema") + `) AS p` + clocks(started("information_schema")),
			`NULL AS p` + clocks(`NULL`),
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
func (s *statements) readRow(ctx context.Context, conn *sql.Conn, statement, name string) (row, error) {
	var (
		r            row
		readOnly     bool
		identity     sql.NullString
		now, started sql.NullInt64
	)
	err := s.queryRow(ctx, conn, statement, name).Scan(&readOnly, &identity, &now, &started, &r.version, &r.record)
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
	if now.Valid {
		r.from.Time = time.UnixMicro(now.Int64)
	}
	if started.Valid {
		r.from.Started = time.UnixMicro(started.Int64)
	}
	return r, nil
}

// readWithPrimary reads the row with the best statement that the server accepts, and remembers which.
// Servers refuse with all kinds of errors, so it tells a refusal from a failure by a plain read.
func (s *sqlStore) readWithPrimary(ctx context.Context, conn *sql.Conn, stmts *statements) (row, error) {
	if stmts.dialect == fence.SQLite {
		r, err := stmts.readRow(ctx, conn, stmts.load, s.name)
		r.from = Primary{ID: "sqlite", Time: time.Now()}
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
