package arbiter

import (
	"cmp"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// OpenSQL returns a store that keeps the record in one row of the table raftlock_arbiter, in
// PostgreSQL, MySQL, MariaDB or SQLite. driverName and source are the arguments of [sql.Open], and
// your program imports the driver. source may also have the options of pgxpool, which the store ignores.
// It may be empty if variables such as PGHOST are set. The name identifies the row. It has 1 to 256 bytes
// of UTF-8, without control characters or outer spaces, and its letter case matters.
//
// OpenSQL does not contact the database. If an argument is invalid, embed.Open and each method
// return an error that says so. The store removes source and its password from the driver's errors.
//
// # Connections
//
// The store keeps one connection of its own, so a busy application cannot starve it. If that
// connection breaks, falls silent, turns read-only or loses its rights, one call fails, and the next
// opens another. The driver then reads source again, with the password files and certificates that
// it names. For credentials from elsewhere, use [OpenSQLConnector].
//
// If another transaction has locked the row or the table, calls fail after 2 s, and their sessions do
// not pile up on the server.
//
// source must lead to the primary: a read-only server is refused. The store keeps no state in a
// server's session, so it works behind PgBouncer in transaction mode, if that keeps a server connection
// free. It turns off the prepared statements of pgx and lib/pq for its own statements. Do that yourself
// for a wrapped driver, and for a connector or a pool of lib/pq.
//
// With SQLite, all instances run on one host and open the same file. A database in memory is refused.
// SQLite has one writer at a time, so give the arbiter a file of its own. In the application's file, a long
// transaction is an outage of the arbiter, and can end all locks. If they do share a file, give the application's
// source the option _txlock=immediate. Otherwise a renewal fails a transaction that reads before it writes.
//
// # The primary
//
// A primary's identity is PostgreSQL's system identifier and timeline, or the server's ID in MySQL and
// MariaDB. Each node of a Galera cluster has its own. These also count as a failover: a crash of
// PostgreSQL or a reset of its shared statistics, each restart of a Galera node, or of MySQL with
// innodb_flush_log_at_trx_commit or sync_binlog other than 1, and MariaDB in a new container, because
// its ID comes from the MAC address.
//
// Make a standby of PostgreSQL the primary by promoting it. If you restart it without standby.signal instead,
// it keeps the timeline. If it also began as a copy of the stopped primary, only that start tells the two apart,
// so let an instance write the record before you restart that server again.
//
// # The table
//
// A cluster with scheduled jobs or Once has further rows, whose names begin with "raftlock:work".
//
// The store needs the rights SELECT, INSERT and UPDATE on the table. It creates the table if that is
// missing, or you apply [Schema]. In PostgreSQL, a table that the store creates is closed to the roles
// anon, anonymous, web_anon and authenticated, whatever the default privileges. The member logs a
// warning if one of those, or PUBLIC, can use an existing table.
//
// The table belongs in the schema that a new connection selects: by its search_path, however that is set,
// or as its MySQL database. The store names that schema in each statement. [InSchema] names another.
//
// Two rows would be two clusters. So without InSchema, the store returns an error that names both
// schemas if another one of the search_path has a row of this name. Before it creates a row, it looks
// in all schemas that it may read, so a changed search_path starts no second cluster.
//
// Behind a pooler, a new connection may have a tenant's session. At the very first start, or if the
// tenant's schema has a left-over row of this name, the store takes that schema. If tenants run SET
// search_path on such sessions, use InSchema.
func OpenSQL(driverName, source, name string) Store {
	driverName, source = strings.Clone(driverName), strings.Clone(source)
	from := dataSource(strings.TrimSpace(source))
	var driverType string
	if db, err := sql.Open(driverName, string(from)); err == nil { // otherwise, each call reports the error
		driverType = typeOf(db.Driver())
		_ = db.Close()
	}
	local, own := isSQLite(driverName) || isSQLite(driverType), from
	if !local {
		own = from.forDriver(driverType)
	}
	pool := &ownPool{open: func() (*sql.DB, error) { return sql.Open(driverName, string(own)) }, redact: from.redact, origin: fromSource}
	if address, err := url.Parse(string(from)); err == nil { // lib/pq dials without the context
		pool.server.Store(address.Hostname())
	}
	s := newOwnStore(pool, name)
	s.local = local
	var err error
	switch {
	case !slices.Contains(sql.Drivers(), driverName):
		err = unknownDriver(driverName)
	case from == "" && cmp.Or(postgresVariables()...) == "":
		err = errors.New("arbiter: the data source name is empty: check the variable that it comes from")
	case local:
		s.location, err = from.fileLocation(name)
	case strings.IndexAny(string(from), `"'`) == 0:
		err = errors.New("arbiter: the data source name is in quotes: remove them where the variable is set; Docker's --env-file keeps them")
	default:
		s.location = from.location(name)
	}
	s.invalid = errors.Join(s.invalid, err)
	return s
}

// OpenSQLConnector is like [OpenSQL], for a database that a data source name cannot describe, such
// as one with short-lived credentials. The store calls connector for each new connection, and never
// closes it. connector must open connections, and not borrow them from the application's pool, as
// pgx's GetPoolConnector does. If connector selects a schema, the store follows it as [SQL] does.
func OpenSQLConnector(connector driver.Connector, name string) Store {
	type unclosable struct{ driver.Connector } // sql.DB closes a connector that has the method
	open := func() (*sql.DB, error) { return sql.OpenDB(unclosable{connector}), nil }
	s := newOwnStore(&ownPool{open: open, redact: dataSource("").redact, origin: fromConnector}, name)
	if connector == nil {
		s.invalid = errors.Join(s.invalid, errors.New("arbiter: the connector is nil"))
		return s
	}
	s.local = isSQLite(typeOf(connector.Driver()))
	return s
}

func newOwnStore(pool *ownPool, name string) *sqlStore {
	if strings.Contains(name, "://") && dataSource(name).withoutPasswords() != name {
		s := newSQLStore(pool, "") // so that no message shows it
		s.invalid = errors.New("arbiter: the name looks like a data source name: the arguments are the driver, the source and the name")
		return s
	}
	s := newSQLStore(pool, name)
	if s.invalid == nil && hasInvisibleCharacters(name) {
		s.invalid = fmt.Errorf("arbiter: invalid name %.64q: want no control characters and no outer spaces", name)
	}
	return s
}

var driverNamePattern = regexp.MustCompile(`^[\w/-]{0,40}\s*$`)

func unknownDriver(name string) error {
	imports := map[string]string{
		"pgx":      "github.com/jackc/pgx/v5/stdlib",
		"pgx/v5":   "github.com/jackc/pgx/v5/stdlib",
		"postgres": "github.com/lib/pq",
		"pg":       "github.com/uptrace/bun/driver/pgdriver",
		"mysql":    "github.com/go-sql-driver/mysql",
		"sqlite":   "modernc.org/sqlite",
		"sqlite3":  "github.com/mattn/go-sqlite3",
	}
	switch path, known := imports[name]; {
	case known:
		return fmt.Errorf("arbiter: the SQL driver %q is not linked: add import _ %q", name, path)
	case driverNamePattern.MatchString(name):
		return fmt.Errorf("arbiter: unknown SQL driver %q: import its package, or use one of %q", name, sql.Drivers())
	}
	// It may be the source, with its password.
	return fmt.Errorf("arbiter: the first argument is not the name of a SQL driver: want one of %q", sql.Drivers())
}

func isSQLite(driver string) bool { return strings.Contains(strings.ToLower(driver), "sqlite") }

// typeOf returns the import path and the name of a value's type.
func typeOf(value any) string {
	t := reflect.TypeOf(value)
	if t == nil {
		return ""
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.PkgPath() + "." + t.Name()
}
