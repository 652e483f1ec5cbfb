package fence

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"time"
)

// A Dialect is the kind of database behind a [DB].
type Dialect int

// The supported dialects.
const (
	PostgreSQL Dialect = iota + 1 // version 11 or later
	MySQL                         // also MariaDB
	SQLite                        // version 3.35 or later
)

// String returns the name of the dialect.
func (d Dialect) String() string {
	switch d {
	case PostgreSQL:
		return "PostgreSQL"
	case MySQL:
		return "MySQL"
	case SQLite:
		return "SQLite"
	}
	return fmt.Sprintf("Dialect(%d)", int(d))
}

// statements is the SQL of one DB. Instances of different releases share the tables, so
// the locks that these statements take are part of the stored format.
type statements struct {
	schema []string
	probe  string // fails in every other dialect
	read   string // (name) returns the token without locking it, and fails in every other dialect
	queue  string // (name) waits for others who store a token, but not for those who share one
	store  string // (name, token) waits for those who share the token, and raises it
	share  string // (name) returns the token, and keeps it from changing until the transaction ends
	record string // (name, due) inserts a run, and affects no row if it exists
}

// runsSuffix names the table of Once. If runs were rows of the token table, jobs with
// different names would abort each other at PostgreSQL's SERIALIZABLE.
const runsSuffix = "_runs"

// quoteTables returns the identifiers of both tables. The name must match tableName.
func quoteTables(table, quote string) (tokens, runs string) {
	table = quote + strings.ReplaceAll(table, ".", quote+"."+quote)
	return table + quote, table + runsSuffix + quote
}

// postgresStatements relies on the row lock for safety. An advisory lock adds fairness: FOR SHARE
// overtakes a waiting UPDATE, so overlapping transactions of a stale holder would starve its successor.
func postgresStatements(table string, idle time.Duration) statements {
	tokens, runs := quoteTables(table, `"`)
	oid := `'` + tokens + `'::regclass::oid::bigint`
	tokenKey, queueKey := `hashtextextended($1::text, `+oid+`)`, `hashtextextended($1::text, -`+oid+`)`
	limit := ""
	if idle > 0 {
		const setting = `'idle_in_transaction_session_timeout'`
		const current = `NULLIF(extract(epoch FROM current_setting(` + setting + `)::interval) * 1000, 0)`
		limit = fmt.Sprintf(`set_config(%s, LEAST(%s, %d)::bigint::text, true), `, setting, current, roundUp(idle, time.Millisecond))
	}
	return statements{
		schema: []string{
			`CREATE TABLE IF NOT EXISTS ` + tokens + ` (name TEXT COLLATE "C" PRIMARY KEY, token BIGINT NOT NULL)`,
			`CREATE TABLE IF NOT EXISTS ` + runs + ` (name TEXT COLLATE "C", due BIGINT, PRIMARY KEY (name, due))`,
		},
		probe: `SELECT pg_backend_pid()`,
		read:  `SELECT token FROM ` + tokens + ` WHERE name = $1 AND pg_backend_pid() IS NOT NULL`,
		queue: `SELECT ` + limit + `pg_advisory_xact_lock(` + queueKey + `)`,
		store: `INSERT INTO ` + tokens + ` AS f (name, token) SELECT $1::text, $2::bigint FROM pg_advisory_xact_lock(` + tokenKey + `)` +
			` ON CONFLICT (name) DO UPDATE SET token = GREATEST(f.token, excluded.token)`,
		share: `WITH turn AS (SELECT ` + limit + `pg_advisory_xact_lock_shared(` + tokenKey + `))` +
			` SELECT token FROM turn, ` + tokens + ` AS f WHERE name = $1 FOR SHARE OF f`,
		record: `INSERT INTO ` + runs + ` (name, due) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
	}
}

// mysqlStatements queues on a row with an impossible due time, because MySQL's advisory locks outlive a transaction.
func mysqlStatements(table string) statements {
	tokens, runs := quoteTables(table, "`")
	return statements{
		schema: []string{
			`CREATE TABLE IF NOT EXISTS ` + tokens + ` (name VARBINARY(256) PRIMARY KEY, token BIGINT NOT NULL) ENGINE = InnoDB`,
			`CREATE TABLE IF NOT EXISTS ` + runs + ` (name VARBINARY(256), due BIGINT, PRIMARY KEY (name, due)) ENGINE = InnoDB`,
		},
		probe:  `SELECT connection_id()`,
		read:   `SELECT token FROM ` + tokens + ` WHERE name = ? AND connection_id() IS NOT NULL`,
		queue:  `INSERT INTO ` + runs + ` (name, due) VALUES (?, -1) ON DUPLICATE KEY UPDATE due = due`,
		store:  `INSERT INTO ` + tokens + ` (name, token) VALUES (?, ?) ON DUPLICATE KEY UPDATE token = GREATEST(token, VALUES(token))`,
		share:  `SELECT token FROM ` + tokens + ` WHERE name = ? LOCK IN SHARE MODE`,
		record: `INSERT IGNORE INTO ` + runs + ` (name, due) VALUES (?, ?)`,
	}
}

// sqliteStatements begins each transaction with a write. A reader would not hold up a new
// token, and could not wait for the write lock later.
func sqliteStatements(table string) statements {
	tokens, runs := quoteTables(table, `"`)
	lock := `UPDATE ` + tokens + ` SET token = token WHERE name = ?`
	return statements{
		schema: []string{
			`CREATE TABLE IF NOT EXISTS ` + tokens + ` (name TEXT PRIMARY KEY, token BIGINT NOT NULL) WITHOUT ROWID`,
			`CREATE TABLE IF NOT EXISTS ` + runs + ` (name TEXT, due BIGINT, PRIMARY KEY (name, due)) WITHOUT ROWID`,
		},
		probe:  `SELECT sqlite_version()`,
		read:   `SELECT token FROM ` + tokens + ` WHERE name = ? AND sqlite_version() IS NOT NULL`,
		queue:  lock,
		store:  `INSERT INTO ` + tokens + ` (name, token) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET token = max(token, excluded.token)`,
		share:  lock + ` RETURNING token`,
		record: `INSERT INTO ` + runs + ` (name, due) VALUES (?, ?) ON CONFLICT DO NOTHING`,
	}
}

func roundUp(d, unit time.Duration) int64 { return int64((d + unit - 1) / unit) }

// isTransient reports whether err is a serialization failure, a deadlock or a dead pooled connection.
func isTransient(err error) bool {
	return errors.Is(err, driver.ErrBadConn) || hasState(err, "40001") || hasState(err, "40P01") ||
		hasText(err, "Error 1213") || hasText(err, "Error 1020")
}

// isCreateConflict reports whether somebody else was creating the table. IF NOT EXISTS is not atomic in PostgreSQL.
func isCreateConflict(err error) bool {
	return hasState(err, "23505") || hasState(err, "42P07") || hasState(err, "42710") || hasText(err, "database is locked")
}

func isMissingTable(err error) bool {
	return hasState(err, "42P01") || hasText(err, "Error 1146") || hasText(err, "no such table")
}

// hasState reads the errors of PostgreSQL's drivers.
func hasState(err error, state string) bool {
	var coded interface{ SQLState() string }
	return errors.As(err, &coded) && coded.SQLState() == state
}

// hasText reads the errors of the other drivers, which have no method in common.
func hasText(err error, text string) bool { return strings.Contains(err.Error(), text) }
