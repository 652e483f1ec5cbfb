package arbiter

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/raftlock/raftlock/fence"
)

// visitorRoles selects the roles of PostgreSQL as which an HTTP API, such as that of Supabase, Neon or
// PostgREST, runs the requests of its visitors. Anybody can sign up to be "authenticated".
const visitorRoles = `SELECT rolname::text FROM pg_catalog.pg_roles` +
	` WHERE rolname IN ('anon', 'anonymous', 'web_anon', 'authenticated') AND rolname <> current_user`

// createTable returns the statement that creates the table, unless it exists. In PostgreSQL, it also takes back what
// default privileges grant to visitors. Other grants stay, because the service may have several roles.
func (s *statements) createTable() string {
	if s.dialect != fence.PostgreSQL {
		return s.schema
	}
	create := strings.Replace(s.schema, " IF NOT EXISTS", "", 1) // the grants on another's table are not ours to change
	revoke := literal(`REVOKE ALL ON `+s.table+` FROM `) + ` || string_agg(rolname, ', ')`
	return `DO ` + literal(`BEGIN `+create+`; EXECUTE (SELECT coalesce(`+revoke+`, '') FROM (`+visitorRoles+`) AS visitors);`+
		` EXCEPTION WHEN duplicate_table THEN NULL; END`)
}

// literal quotes text for PostgreSQL. The result has no semicolon, because migration tools split scripts there.
func literal(text string) string {
	return `E'` + strings.NewReplacer(`\`, `\\`, `'`, `''`, `;`, `\x3B`).Replace(text) + `'`
}

// checkExposure asks once whether the table is open to visitors or to all roles. It only leads to a warning, so a server may refuse it.
func (s *sqlStore) checkExposure(ctx context.Context, conn *connection, stmts *statements) {
	if stmts.dialect != fence.PostgreSQL || !s.exposure.CompareAndSwap(nil, new("")) {
		return
	}
	const query = `SELECT string_agg(rolname, ', ' ORDER BY rolname) FROM (` + visitorRoles + ` UNION ALL SELECT 'public') AS visitors, pg_catalog.pg_class c
		WHERE c.oid = $1::text::regclass AND NOT c.relrowsecurity AND has_table_privilege(rolname::name, c.oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')`
	var roles sql.NullString
	if conn.QueryRowContext(ctx, query, stmts.table).Scan(&roles) != nil || !roles.Valid {
		return
	}
	s.exposure.Store(new(fmt.Sprintf("the arbiter's table is open to the roles %s, so their users may join the cluster or delete the record;"+
		" unless the service needs those grants, run: REVOKE ALL ON %s FROM %[1]s", roles.String, stmts.table)))
}
