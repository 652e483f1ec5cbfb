package arbiter

import (
	"context"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/base/dbsupport"
)

// checkServer refuses a server on which two instances might both succeed in a write of the same version.
func checkServer(ctx context.Context, conn *connection, dialect fence.Dialect) error {
	switch dialect {
	case fence.PostgreSQL:
		var version string
		if err := conn.QueryRowContext(ctx, dbsupport.PostgresQuery).Scan(&version); err != nil {
			return err
		}
		return dbsupport.CheckPostgres(version)
	case fence.MySQL:
		rows, err := conn.QueryContext(ctx, `SHOW SESSION VARIABLES WHERE Variable_name IN (`+dbsupport.MySQLVariables+`)`)
		if err != nil {
			return err
		}
		variables, err := dbsupport.ScanVariables(rows)
		if err != nil {
			return err
		}
		return dbsupport.CheckMySQL(variables)
	}
	return nil
}
