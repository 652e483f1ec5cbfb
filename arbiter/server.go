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
		return dbsupport.CheckPostgres(func(query string) (text string, err error) {
			err = conn.QueryRowContext(ctx, query).Scan(&text)
			return text, err
		})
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
