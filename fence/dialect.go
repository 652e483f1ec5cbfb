package fence

import (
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
	noRuns string // fails unless the table of runs can be read

	read string // (name) returns the token without locking it, and fails in every other dialect
	// offer stores a new token, unless it would have to wait for an earlier holder. In PostgreSQL, it takes
	// (name, token), returns the stored token, and does the work of lock if that is the caller's.
	// In MySQL, it takes (name, token, name), and affects a row if it has stored the token. SQLite has none.
	offer string
	first string // (name, token) takes the place of offer in MySQL if the name has no row
	queue string // (name) waits for others who store a token, but not for those who share one
	try   string // (name) takes the lock of store; returns 0 or fails with isLocked if it would wait; optional
	store string // (name, token) waits for those who share the token, and raises it

	lock    string // (name) precedes share; optional
	rewrite string // (name, name) precedes share in Galera
	share   string // (name) returns the token, which cannot change until the transaction ends

	record string // (name, due) inserts a run, and affects no row if it exists
	move   string // (new due, name, due) changes a run; empty if guard prevents an early commit
	count  string // (name, due) returns 1 if the run exists; empty with move

	guard   string // creates an object that ends with the transaction
	unguard string // removes it, and fails with isGuardGone if it has ended

	service  serviceStatements
	batch    batchStatements
	postgres *postgres // builds the statements for several names; nil in the other dialects
}

const savepoint = "SAVEPOINT raftlock_fence"

// runsSuffix names the table of Once. If runs were rows of the token table, jobs with
// different names would abort each other at PostgreSQL's SERIALIZABLE.
const runsSuffix = "_runs"

// quoteTables returns the identifiers of both tables. The name must match tableName.
func quoteTables(table, quote string) (tokens, runs string) {
	table = quote + strings.ReplaceAll(table, ".", quote+"."+quote)
	return table + quote, table + runsSuffix + quote
}

// MySQL's ways not to wait for a lock, where the server has them.
const (
	noWait      = ` /*!80001 NOWAIT */ /*M!100300 NOWAIT */`
	hasNoWait   = `0 /*!80001 + 1 */ /*M!100300 + 1 */`
	withoutWait = `/*M!100300 SET STATEMENT innodb_lock_wait_timeout = 0 FOR */ `
)

// mysqlStatements queues on a row with an impossible due time, because MySQL's advisory locks outlive a transaction.
func mysqlStatements(table string) statements {
	tokens, runs := quoteTables(table, "`")
	try := `SELECT count(*) + 1 FROM ` + tokens + ` WHERE name = ? FOR UPDATE` + noWait
	const orRaise = ` ON DUPLICATE KEY UPDATE token = GREATEST(token, VALUES(token))`
	return statements{
		schema: []string{
			`CREATE TABLE IF NOT EXISTS ` + tokens + ` (name VARBINARY(256) PRIMARY KEY, token BIGINT NOT NULL) ENGINE = InnoDB`,
			`CREATE TABLE IF NOT EXISTS ` + runs + ` (name VARBINARY(256), due BIGINT, PRIMARY KEY (name, due)) ENGINE = InnoDB`,
		},
		probe:  `SELECT connection_id()`,
		noRuns: `SELECT due FROM ` + runs + ` WHERE name = ''`,
		read:   `SELECT token FROM ` + tokens + ` WHERE name = ? AND connection_id() IS NOT NULL`,
		queue:  `INSERT INTO ` + runs + ` (name, due) VALUES (?, -1) ON DUPLICATE KEY UPDATE due = due`,
		store:  `INSERT INTO ` + tokens + ` (name, token) VALUES (?, ?)` + orRaise,
		try:    try,
		first:  withoutWait + `INSERT INTO ` + tokens + ` (name, token) VALUES (?, ?)`,
		offer:  `INSERT INTO ` + tokens + ` (name, token) SELECT ?, ? FROM (` + try + `) AS locked WHERE ` + hasNoWait + orRaise,
		// Galera replicates no locks, and no update that changes nothing. Negating the token twice
		// makes the transaction conflict with a new token on any node.
		rewrite: `INSERT INTO ` + tokens + ` (name, token) VALUES (?, 0), (?, 0) ON DUPLICATE KEY UPDATE token = -token`,
		share:   `SELECT token FROM ` + tokens + ` WHERE name = ? LOCK IN SHARE MODE`,
		record:  `INSERT IGNORE INTO ` + runs + ` (name, due) VALUES (?, ?)`,
		move:    `UPDATE ` + runs + ` SET due = ? WHERE name = ? AND due = ?`,
		count:   `SELECT count(*) FROM ` + runs + ` WHERE name = ? AND due = ?`,
		guard:   savepoint,
		unguard: `RELEASE ` + savepoint,
		service: mysqlServiceStatements(tokens),
		batch:   listBatches{MySQL, tokens, runs},
	}
}

// mysqlServiceStatements lock the service's row only by writing it, because the lock of a missing row is a gap that
// other names share. They store only over the token that was read, so the service is still the one that was read.
func mysqlServiceStatements(tokens string) serviceStatements {
	read := func(lock string) string {
		return `SELECT ` + signedToken(tokens, `{row}`, `{service}`, lock) + ` FROM ` + tokens + ` t WHERE t.name = {name} AND connection_id() IS NOT NULL` + lock
	}
	replace := func(wait, condition string) string {
		return `INSERT INTO ` + tokens + ` (name, token)` +
			` SELECT IF(is_row, CAST({row} AS BINARY), CAST({name} AS BINARY)), IF(is_row, CAST({service} AS SIGNED), CAST({token} AS SIGNED))` +
			` FROM (SELECT COALESCE(max(token), 0) AS found FROM ` + tokens + ` WHERE name = {name} FOR UPDATE` + wait + `) AS locked,` +
			` (SELECT 0 AS is_row UNION ALL SELECT 1) AS pair WHERE found = {seen}` + condition +
			` ON DUPLICATE KEY UPDATE token = IF(VALUES(token) < 0, VALUES(token), GREATEST(token, VALUES(token)))`
	}
	insert := `INSERT INTO ` + tokens + ` (name, token) VALUES ({name}, {token}), ({row}, {service})`
	return serviceStatements{
		read:  newTemplate(MySQL, read("")),
		offer: newTemplate(MySQL, replace(noWait, ` AND `+hasNoWait)),
		first: newTemplate(MySQL, withoutWait+insert),
		store: newTemplate(MySQL, replace("", "")),
		// One row cannot depend on the other. So this keeps any service, and leaves a token that was reset to store.
		enter: newTemplate(MySQL, insert+` ON DUPLICATE KEY UPDATE token = IF(VALUES(token) < 0,`+
			` IF(token = 0, VALUES(token), token), IF(token = 0, 0, GREATEST(token, VALUES(token))))`),
		share: newTemplate(MySQL, read(` LOCK IN SHARE MODE`)),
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
		probe:   `SELECT sqlite_version()`,
		noRuns:  `SELECT due FROM ` + runs + ` WHERE name = ''`,
		read:    `SELECT token FROM ` + tokens + ` WHERE name = ? AND sqlite_version() IS NOT NULL`,
		queue:   lock,
		store:   `INSERT INTO ` + tokens + ` (name, token) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET token = max(token, excluded.token)`,
		share:   lock + ` RETURNING token`,
		record:  `INSERT INTO ` + runs + ` (name, due) VALUES (?, ?) ON CONFLICT DO NOTHING`,
		move:    `UPDATE ` + runs + ` SET due = ? WHERE name = ? AND due = ?`,
		count:   `SELECT count(*) FROM ` + runs + ` WHERE name = ? AND due = ?`,
		guard:   savepoint,
		unguard: `RELEASE ` + savepoint,
		service: sqliteServiceStatements(tokens),
		batch:   listBatches{SQLite, tokens, runs},
	}
}

func sqliteServiceStatements(tokens string) serviceStatements {
	signed := `SELECT ` + signedToken(tokens, `{row}`, `{service}`, "") + ` FROM ` + tokens + ` t WHERE t.name = {name} AND sqlite_version() IS NOT NULL`
	read := newTemplate(SQLite, signed)
	store := newTemplate(SQLite, `INSERT INTO `+tokens+` (name, token) SELECT * FROM (VALUES ({name}, {token}), ({row}, {service}))`+
		` WHERE coalesce((`+signed+`), 0) BETWEEN 0 AND {token} - 1 ON CONFLICT (name) DO UPDATE SET token = excluded.token`)
	return serviceStatements{read: read, store: store, enter: store, share: read}
}

func roundUp(d, unit time.Duration) int64 { return int64((d + unit - 1) / unit) }
