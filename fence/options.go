package fence

import (
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"time"
)

const (
	defaultTable       = "raftlock_fences"
	defaultIdleTimeout = 30 * time.Second // the default TTL of a lock
	maxIdleTimeout     = 24 * 24 * time.Hour
)

// tableName leaves room for runsSuffix in PostgreSQL's 63 bytes.
var tableName = regexp.MustCompile(`^([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,57}$`)

// An Option configures a [DB].
type Option func(*options)

type options struct {
	table     string
	isolation sql.IsolationLevel
	idle      time.Duration

	singleCommit bool
}

// WithTable names the table of tokens, as "table" or "schema.table". The default is "raftlock_fences".
// The name has up to 58 ASCII letters, digits and underscores. The table of [DB.Once] adds the suffix "_runs".
// Services that share a database need a table each, unless their lock names differ.
//
// In PostgreSQL, a name without a schema follows the search_path. A changed path must not hide the stored tokens,
// so the DB returns an error that names both schemas if another one may have them. Then name the schema here.
func WithTable(name string) Option {
	name = strings.Clone(name)
	return func(o *options) { o.table = name }
}

// WithIsolation sets the isolation level of transactions. The default is that of the connection.
// To use several levels, make a DB for each.
func WithIsolation(level sql.IsolationLevel) Option { return func(o *options) { o.isolation = level } }

// WithIdleTimeout makes the database abort a transaction that sends no statement for d, or
// stops reading a result, so that a frozen holder does not block the next holder. It applies to a healthy holder too.
// The default is 30 seconds, and zero sets no timeout. A shorter timeout of the connection stays in effect.
//
// MySQL rounds d up to whole seconds. SQLite has no such timeout.
func WithIdleTimeout(d time.Duration) Option { return func(o *options) { o.idle = d } }

// SingleCommit makes [DB.Tx] and its variants store a new token in the work's own transaction, which saves
// a commit. Use it if each grant of a lock has one transaction, as with a lock per request.
//
// The guarantee is then that of [DB.Check]: no transaction with a lower token commits while yours is open,
// nor after it has committed. A rollback forgets the token, so the previous holder can commit again. Until
// the token has been committed, other transactions with the same token wait.
//
// A token still gets a commit of its own if an earlier holder's transaction is open, in PostgreSQL above
// READ COMMITTED, in Galera, for more than 16 names, and in MySQL if it is the first for its name. If your PostgreSQL connections
// default to a level above READ COMMITTED, also pass [WithIsolation], which saves a futile attempt.
func SingleCommit() Option { return func(o *options) { o.singleCommit = true } }

// statements validates the options, and returns their SQL.
func (o options) statements(dialect Dialect) (statements, error) {
	if !tableName.MatchString(o.table) {
		return statements{}, fmt.Errorf("fence: invalid table name %.128q: want table or schema.table, of up to 58 letters, digits and underscores", o.table)
	}
	if o.idle < 0 || o.idle > maxIdleTimeout {
		return statements{}, fmt.Errorf("fence: invalid idle timeout %v: want 0 to %v", o.idle, maxIdleTimeout)
	}
	switch dialect {
	case PostgreSQL:
		return newPostgres(o.table, o.idle).statements(), nil
	case MySQL:
		return mysqlStatements(o.table), nil
	case SQLite:
		return sqliteStatements(o.table), nil
	}
	return statements{}, fmt.Errorf("fence: unknown dialect %d: want fence.PostgreSQL, fence.MySQL or fence.SQLite", dialect)
}
