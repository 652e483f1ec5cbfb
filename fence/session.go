package fence

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/base/dbsupport"
)

// runner is a sql.DB, a sql.Conn or a sql.Tx.
type runner interface {
	ExecContext(context.Context, string, ...any) (sql.Result, error)
	QueryContext(context.Context, string, ...any) (*sql.Rows, error)
	QueryRowContext(context.Context, string, ...any) *sql.Row
}

// variables are MySQL's session variables, by name.
type variables map[string]int64

// session tracks the variables of one connection, because MySQL has no settings that end with a
// transaction. In the other dialects it has no variables, and sends no statement.
type session struct{ initial, current variables }

const lockWait = "innodb_lock_wait_timeout"

var (
	sessionVariables = []string{"autocommit", "transaction_read_only", "tx_read_only", "wait_timeout", "net_read_timeout", "net_write_timeout", lockWait, "wsrep_on"}
	showVariables    = `SHOW SESSION VARIABLES WHERE Variable_name IN ('` + strings.Join(sessionVariables, `', '`) + `', 'log_bin', 'binlog_format', ` + dbsupport.MySQLVariables + `)`
)

// noQuery is the query for readSession that reads nothing.
const noQuery = "SELECT 0"

// readSession also returns the number in the result of a query, which it sends in the same statement.
func (d *DB) readSession(ctx context.Context, r runner, query string, args ...any) (s session, result int64, _ error) {
	if d.dialect != MySQL {
		return session{}, 0, nil
	}
	server, err := d.mysqlServer(ctx, r)
	if err != nil {
		return session{}, 0, err
	}
	names, severalPrimaries := server.variables, false
	values := make([]any, len(names))
	for i := range values {
		values[i] = new(int64)
	}
	both := "SELECT @@SESSION." + strings.Join(names, ", @@SESSION.") + ", COALESCE((" + query + "), 0), " + server.severalPrimaries
	if err := r.QueryRowContext(ctx, both, args...).Scan(append(values, &result, &severalPrimaries)...); err != nil {
		d.server.Store(nil) // the server may have been replaced by another version
		return session{}, 0, err
	}
	if severalPrimaries {
		return session{}, 0, dbsupport.ErrSeveralPrimaries
	}
	initial := variables{}
	for i, name := range names {
		initial[name] = *values[i].(*int64)
	}
	return session{initial, maps.Clone(initial)}, result, nil
}

// galera reports whether the server is a node of a Galera cluster.
func (s session) galera() bool { return s.initial["wsrep_on"] == 1 }

// inTransaction returns the variables to set after a transaction has begun.
func (s session) inTransaction(ctx context.Context, idle time.Duration) variables {
	// If the transaction ends early, later statements fail, or at least wait for our rollback.
	want := variables{"autocommit": 0, "transaction_read_only": 1, "tx_read_only": 1, lockWait: s.lockWait(ctx)}
	if idle > 0 {
		for _, name := range []string{"wait_timeout", "net_read_timeout", "net_write_timeout"} {
			want[name] = min(s.initial[name], roundUp(idle, time.Second))
		}
	}
	return want
}

// lockWait returns the seconds that a statement may wait for a lock. At a deadline the driver
// closes the connection, but the server does not notice that while it waits.
func (s session) lockWait(ctx context.Context) int64 {
	deadline, ok := ctx.Deadline()
	if !ok {
		return s.initial[lockWait]
	}
	return min(s.initial[lockWait], max(1, int64(time.Until(deadline)/time.Second)+1))
}

// set changes those variables that the server has, and that have another value.
func (s session) set(ctx context.Context, r runner, want variables) error {
	var changes []string
	for _, name := range slices.Sorted(maps.Keys(s.current)) {
		if value, ok := want[name]; ok && value != s.current[name] {
			changes = append(changes, fmt.Sprintf("SESSION %s = %d", name, value))
			s.current[name] = value
		}
	}
	if changes == nil {
		return nil
	}
	_, err := r.ExecContext(ctx, "SET "+strings.Join(changes, ", "))
	return err
}

func (s session) changed() bool { return !maps.Equal(s.initial, s.current) }
