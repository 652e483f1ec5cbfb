package fence

import (
	"context"
	"database/sql"
	"strings"
)

// anonymousRoles lists the roles of PostgreSQL as which an HTTP API, such as that of Supabase, Neon or PostgREST,
// runs requests without a login. "authenticated" is not among them, because a service's own transactions may run as that.
const anonymousRoles = `SELECT string_agg(rolname::text, ', ') FROM pg_catalog.pg_roles
	WHERE rolname IN ('anon', 'anonymous', 'web_anon') AND rolname <> current_user`

// closedSchema returns the statements that create the tables. In PostgreSQL, each also takes back
// what default privileges grant to anonymous roles. It leaves a table alone that exists.
func (d *DB) closedSchema(ctx context.Context) []string {
	var roles sql.NullString
	if d.dialect != PostgreSQL || d.pool.QueryRowContext(ctx, anonymousRoles).Scan(&roles) != nil || !roles.Valid {
		return d.sql.schema // which report a broken connection, or the wrong dialect
	}
	closed := make([]string, len(d.sql.schema))
	for i, table := range []string{d.sql.postgres.tokens, d.sql.postgres.runs} {
		create := strings.Replace(d.sql.schema[i], " IF NOT EXISTS", "", 1)
		closed[i] = `DO $$ BEGIN ` + create + `; REVOKE ALL ON ` + table + ` FROM ` + roles.String + `; EXCEPTION WHEN duplicate_table THEN NULL; END $$`
	}
	return closed
}
