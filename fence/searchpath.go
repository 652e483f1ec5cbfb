package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
)

var errAmbiguous = errors.New("cannot tell which schema has the table of tokens")

// rivalQuery returns the schema in which PostgreSQL finds the table, or would create it, and a rival: another
// schema whose table may have this service's tokens. Tables that the role may not read are another service's.
// A rival is on the search_path, or it was there before this table, or it has had rows while this one has had none.
// It also counts the tables that the role may read. The arguments are the table's name, and whether it is being created.
const rivalQuery = `WITH tables AS (
		SELECT c.oid, n.nspname, pg_relation_size(c.oid) > 0 AS used FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
		WHERE c.relname = '%[1]s' AND c.relpersistence <> 't' AND has_schema_privilege(n.oid, 'USAGE')),
	own AS (SELECT CASE WHEN %[2]t AND has_schema_privilege((SELECT oid FROM pg_catalog.pg_namespace WHERE nspname = current_schema()), 'CREATE') THEN current_schema()
		ELSE coalesce((SELECT nspname FROM tables WHERE pg_table_is_visible(oid)), current_schema()) END AS nspname)
	SELECT own.nspname::text, (SELECT min(rival.nspname::text) FROM tables rival
		WHERE rival.nspname <> own.nspname AND has_table_privilege(rival.oid, 'SELECT')
		AND (rival.nspname = ANY (current_schemas(false)) OR mine.oid IS NULL OR rival.used AND NOT mine.used)),
		(SELECT count(*)::int FROM tables WHERE has_table_privilege(oid, 'SELECT'))
	FROM own LEFT JOIN tables mine USING (nspname)`

// A scanner is a row of database/sql or of pgx.
type scanner interface{ Scan(dest ...any) error }

func rowsOf(ctx context.Context, r runner) func(query string) scanner {
	return func(query string) scanner { return r.QueryRowContext(ctx, query) }
}

// checkSchema returns an error if a change of the search_path may have hidden the table with the tokens,
// because an empty one in its place accepts any token. CreateTable asks, and so does the first call after it.
// If that finds no other table, the result names the schema in its statements, so no later change can hide the table.
func (d *DB) checkSchema(creates bool, queryRow func(query string) scanner) (*DB, error) {
	if err := d.checkPostgresServer(queryRow); err != nil {
		return d, err
	}
	if dependsOnPath := d.dialect == PostgreSQL && !strings.Contains(d.table, "."); !dependsOnPath {
		return d, nil
	}
	checked := *d
	if known := d.checked.Load(); known != nil && !creates {
		checked.sql = *known
		return &checked, nil
	}
	var own, rival sql.NullString
	var tables int
	if err := queryRow(fmt.Sprintf(rivalQuery, d.table, creates)).Scan(&own, &rival, &tables); err != nil {
		return d, err
	}
	if rival.Valid {
		return d, fmt.Errorf("%w: the search_path selects %[2]s, but %[3]s has a table %[4]s; if that has this service's tokens, use fence.WithTable(%[5]q);"+
			" if it is another environment's or test's, use fence.WithTable(%[6]q)", errAmbiguous, own.String, rival.String, d.table, rival.String+"."+d.table, own.String+"."+d.table)
	}
	if creates || tables == 0 {
		d.checked.Store(nil)
		return d, nil
	}
	if qualified := own.String + "." + d.table; tables == 1 && tableName.MatchString(qualified) {
		checked.sql = newPostgres(qualified, d.idle).statements()
	}
	d.checked.Store(&checked.sql)
	return &checked, nil
}
