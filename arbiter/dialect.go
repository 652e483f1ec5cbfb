package arbiter

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/raftlock/raftlock/fence"
)

const tableName = "raftlock_arbiter"

// statements is the SQL of one dialect. Each statement is a transaction of its own, so a frozen
// instance cannot keep the row locked, and a connection pooler may send each to another session.
type statements struct {
	dialect fence.Dialect
	table   string
	schema  string
	load    string // (name) returns whether the server is read-only, NULL, the version and the record
	insert  string // (version, record, name)
	update  string // (version, record, name, old version)
	version string // (name)
	name    string // the placeholder of a name that is the first parameter

	loadWithPrimary []string // like load, with each of identities for the NULL
}

// statementsOf returns the statements for a table, whose name may have a schema.
func statementsOf(dialect fence.Dialect, table string) (statements, error) {
	var (
		create = `CREATE TABLE IF NOT EXISTS ` + table
		row    = `, version, record FROM (SELECT 1 AS n) AS one LEFT JOIN ` + table + ` ON name = `
		insert = `INSERT INTO ` + table + ` (version, record, name) `
		update = `UPDATE ` + table + ` SET version = `
		// With synchronous_commit off, a crash would undo a write that was acknowledged. "local" waits for no standby.
		durable  = `set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'local'), true) IS NOT NULL`
		settings = durable + ` AND ` + postgresLockWait + ` IS NOT NULL`
		// Only MariaDB reads this. It serves a shared pool, whose sessions are not ours to change.
		bounded = `/*M!100102 SET STATEMENT ` + mysqlLockWait + ` FOR */ `
	)
	var s statements
	var readOnly, name string
	switch dialect {
	case fence.PostgreSQL:
		readOnly, name = `current_setting('transaction_read_only') = 'on'`, `$1`
		s = statements{
			dialect: dialect,
			schema:  create + ` (name TEXT COLLATE "C" PRIMARY KEY, version TEXT NOT NULL, record TEXT NOT NULL)`,
			insert:  insert + `SELECT $1::text, $2::text, $3::text WHERE ` + settings + ` ON CONFLICT DO NOTHING`,
			update:  update + `$1, record = $2 WHERE name = $3 AND version = $4 AND ` + settings,
		}
	case fence.MySQL:
		readOnly, name = `concat(@@read_only) NOT IN ('0', 'OFF') OR @@innodb_read_only`, `?`
		s = statements{
			dialect: dialect,
			schema:  create + ` (name VARBINARY(256) PRIMARY KEY, version VARBINARY(64) NOT NULL, record MEDIUMBLOB NOT NULL) ENGINE = InnoDB`,
			insert:  bounded + insert + `VALUES (?, ?, ?)`, // IGNORE would also hide other errors
			update:  bounded + update + `?, record = ? WHERE name = ? AND version = ?`,
		}
	case fence.SQLite:
		readOnly, name = `sqlite_version() IS NULL`, `?` // fails in the other dialects
		s = statements{
			dialect: dialect,
			schema:  create + ` (name TEXT PRIMARY KEY, version TEXT NOT NULL, record TEXT NOT NULL)`,
			insert:  insert + `VALUES (?, ?, ?) ON CONFLICT DO NOTHING`,
			update:  update + `?, record = ? WHERE name = ? AND version = ?`,
		}
	default:
		return s, fmt.Errorf("arbiter: unknown dialect %d: want fence.PostgreSQL, fence.MySQL or fence.SQLite", dialect)
	}
	load := func(identity string) string {
		return `SELECT ` + readOnly + ` AS r, ` + identity + ` AS p` + row + name
	}
	s.table, s.version = table, `SELECT version FROM `+table+` WHERE name = `+name
	s.name = name
	s.load = load(`NULL`)
	for _, identity := range identities(dialect, table) {
		s.loadWithPrimary = append(s.loadWithPrimary, load(identity))
	}
	return s, nil
}

// queryRow runs a statement that ends with the placeholder for a row's name. MySQL gets the name in hexadecimal
// instead. Its driver would prepare the statement for each call, and the server would describe the columns twice.
func (s *statements) queryRow(ctx context.Context, conn *connection, statement, name string) *sql.Row {
	if s.dialect == fence.MySQL {
		return conn.QueryRowContext(ctx, fmt.Sprintf("%sx'%x'", strings.TrimSuffix(statement, "?"), name))
	}
	return conn.QueryRowContext(ctx, statement, name)
}

// detectDialect asks the server, because a driver may be wrapped, or registered under any name.
func detectDialect(ctx context.Context, conn *connection) (fence.Dialect, error) {
	var version string
	err := conn.QueryRowContext(ctx, "SELECT version()").Scan(&version)
	switch {
	case matches(err, "no such function", "database is locked"):
		return fence.SQLite, nil
	case err != nil:
		return 0, fmt.Errorf("ask whether the database is PostgreSQL, MySQL or SQLite: %w", err)
	case strings.HasPrefix(version, "PostgreSQL"):
		return fence.PostgreSQL, nil
	case strings.IndexAny(version, "0123456789") == 0:
		return fence.MySQL, nil
	}
	return 0, fmt.Errorf("the database is %.64q: want PostgreSQL, MySQL, MariaDB or SQLite", version)
}

var errReadOnly = errors.New("the session cannot write")

func isReadOnly(err error) bool {
	return errors.Is(err, errReadOnly) || matches(err, "25006", "Error 1290", "Error 1792", "Error 1836")
}

func isDenied(err error) bool { return matches(err, "42501", "Error 1142", "Error 1143") }

// needsNewSession reports whether another connection may succeed. It may reach the new primary,
// log in with rotated credentials, be free of a tenant's settings, or open a replaced SQLite file.
func needsNewSession(err error) bool {
	return isReadOnly(err) || isDenied(err) || errors.Is(err, errAmbiguous) || matches(err, "readonly database")
}

func isMissingTable(err error) bool { return matches(err, "42P01", "Error 1146", "no such table") }

// isRolledBack reports whether a statement has lost against a concurrent one, and has changed nothing.
func isRolledBack(err error) bool {
	return matches(err, "40001", "40P01", "Error 1213", "Error 1020", "database is locked")
}

// isCreateConflict reports whether somebody else was creating the table. IF NOT EXISTS is not atomic in PostgreSQL.
func isCreateConflict(err error) bool { return matches(err, "23505", "42P07", "42710") }

// advice returns the cause and the cure of an error, or "".
func advice(err error, dialect fence.Dialect) string {
	switch {
	case isReadOnly(err):
		return "the database is read-only, so it may be a replica; connect to the primary: "
	case isDenied(err):
		return "a right is missing; if the table is another service's, create a schema for this one, and name it with arbiter.InSchema;" +
			" otherwise create the table with arbiter.Schema, and grant SELECT, INSERT and UPDATE on it to this user: "
	case isLocked(err):
		return "another session has locked the row or the table; end its transaction: "
	case dialect == fence.SQLite && (matches(err, "database is locked") || errors.Is(err, context.DeadlineExceeded)):
		return "SQLite has one writer at a time; if a long transaction blocks the arbiter, give the arbiter a file of its own: "
	case matches(err, "42P05", "26000"):
		return "a connection pooler has lost a prepared statement; set default_query_exec_mode=exec for pgx, or binary_parameters=yes for lib/pq: "
	case matches(err, "22P05", "22021"): // the content of each row is ASCII
		return "the database's encoding cannot store the arbiter's name; choose a name in ASCII: "
	case dialect == 0:
		return ""
	case isMissingTable(err), matches(err, "42703", "42601", "42883", "Error 1054", "Error 1064", "Error 1170", "Error 1273", "Error 1305",
		"no such column", "no such function", "unrecognized token", `near "SHOW"`):
		return fmt.Sprintf("check that the database is %v, and that the table has the columns of arbiter.Schema: ", dialect)
	}
	return ""
}

// matches compares the SQLSTATE of pgx and lib/pq, and the text of the other drivers, which have no method in common.
func matches(err error, codes ...string) bool {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) && slices.Contains(codes, coded.SQLState()) {
		return true
	}
	return err != nil && slices.ContainsFunc(codes, func(code string) bool {
		if !strings.Contains(code, " ") {
			code = "SQLSTATE=" + code // as bun's pgdriver writes it
		}
		return strings.Contains(err.Error(), code)
	})
}

// loadWork takes so many names, and returns the name, the version and the content of each.
func (s *statements) loadWork(rows int) string {
	names := make([]string, rows)
	for i := range names {
		names[i] = strings.Replace(s.name, "1", strconv.Itoa(i+1), 1) // in PostgreSQL, the placeholders have numbers
	}
	return `SELECT name, version, record FROM ` + s.table + ` WHERE name IN (` + strings.Join(names, ",") + `)`
}
