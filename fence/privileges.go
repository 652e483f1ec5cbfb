package fence

import "strings"

// visitorRoles selects the roles of PostgreSQL as which an HTTP API, such as that of Supabase, Neon or PostgREST,
// runs the requests of its visitors. Anybody can sign up to be "authenticated". Package arbiter has the same list.
const visitorRoles = `FROM pg_catalog.pg_roles WHERE rolname IN ('anon', 'anonymous', 'web_anon', 'authenticated') AND rolname <> current_user`

// createClosed returns a statement of PostgreSQL that creates a table, and takes back what default privileges grant
// to visitors. It leaves a table alone that exists. It has no semicolon, because migration tools split scripts there.
func createClosed(table, columns string) string {
	block := `BEGIN CREATE TABLE ` + table + ` ` + columns + `;` +
		` EXECUTE (SELECT coalesce('REVOKE ALL ON ` + table + ` FROM ' || string_agg(rolname::text, ', '), '') ` + visitorRoles + `);` +
		` EXCEPTION WHEN duplicate_table THEN NULL; END`
	return `DO E'` + strings.NewReplacer(`'`, `''`, `;`, `\x3B`).Replace(block) + `'`
}
