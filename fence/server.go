package fence

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/raftlock/raftlock/internal/base/dbsupport"
)

// A DB asks once which server it has, and refuses one on which fencing cannot work. It does not remember a refusal.

var errStatementLog = fmt.Errorf("%w: MySQL with binlog_format STATEMENT, which cannot log a write at READ COMMITTED; set it to ROW or MIXED", dbsupport.ErrUnsupported)

// checkPostgresServer does nothing in the other dialects.
func (d *DB) checkPostgresServer(queryRow func(query string) scanner) error {
	if d.dialect != PostgreSQL || d.isSupported.Load() {
		return nil
	}
	err := dbsupport.CheckPostgres(func(query string) (text string, err error) {
		err = queryRow(query).Scan(&text)
		return text, err
	})
	d.isSupported.Store(err == nil)
	return err
}

// A mysqlServer is what a DB knows about its server.
type mysqlServer struct {
	variables        []string // those of sessionVariables that it has
	severalPrimaries string   // a condition, which is part of each read of a session
}

// mysqlServer caches its result, because SHOW is slow.
func (d *DB) mysqlServer(ctx context.Context, r runner) (*mysqlServer, error) {
	if known := d.server.Load(); known != nil {
		return known, nil
	}
	rows, err := r.QueryContext(ctx, showVariables)
	if err != nil {
		return nil, err
	}
	values, err := dbsupport.ScanVariables(rows)
	if err != nil {
		return nil, err
	}
	if err := dbsupport.CheckMySQL(values); err != nil {
		return nil, err
	}
	if values["log_bin"] == "ON" && values["binlog_format"] == "STATEMENT" {
		return nil, errStatementLog
	}
	server := &mysqlServer{severalPrimaries: "FALSE"}
	if values[dbsupport.SinglePrimary] != "" {
		server.severalPrimaries = dbsupport.SeveralPrimaries
	}
	server.variables = slices.DeleteFunc(slices.Sorted(maps.Keys(values)), func(name string) bool { return !slices.Contains(sessionVariables, name) })
	d.server.Store(server)
	return server, nil
}
