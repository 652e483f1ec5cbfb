package arbiter

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/fence"
)

var errAmbiguous = errors.New("cannot tell which schema has the record")

// A layout says where a session could look for the table. All schemas are quoted.
//
// A session that has changed its schema may belong to a program that does so on each connection,
// and keeps its record there. Or a pool has passed on a tenant's session. Only the tables tell which.
type layout struct {
	home     string   // where a new session finds or creates the table; "" if unknown
	current  string   // where this session finds the table; "" if it finds none
	chosen   bool     // the connection's settings name home, and the session has not changed that
	tables   []string // the schemas with a table that the user may read
	rowQuery string   // (name) counts the rows, with %s for the table
	cure     string
}

// findTable returns the name of the table, with its schema. Nobody else has used an own connection,
// but behind PgBouncer others have used its session.
func findTable(ctx context.Context, conn *sql.Conn, dialect fence.Dialect, name string, isOwn bool) (table string, err error) {
	find := func(ctx context.Context, conn *sql.Conn) error {
		var l layout
		if dialect == fence.MySQL {
			l, err = mysqlLayout(ctx, conn, isOwn)
		} else {
			l, err = postgresLayout(ctx, conn)
		}
		if err != nil {
			return err
		}
		schema, err := l.choose(func(schema string) (bool, error) {
			var rows int
			err := conn.QueryRowContext(ctx, fmt.Sprintf(l.rowQuery, schema+"."+tableName), name).Scan(&rows)
			return rows > 0, err
		})
		table = schema + "." + tableName
		return err
	}
	switch dialect {
	case fence.SQLite:
		return tableName, nil
	case fence.MySQL:
		find = withAutocommit(find)
	}
	err = find(ctx, conn)
	return table, err
}

// choose returns the schema of the record, which is the same for all sessions of a program.
func (l layout) choose(hasRow func(schema string) (bool, error)) (string, error) {
	if l.chosen {
		return l.home, nil
	}
	var holders []string
	for _, schema := range l.tables {
		found, err := hasRow(schema)
		if err != nil {
			return "", err
		}
		if found {
			holders = append(holders, schema)
		}
	}
	knowsHome, diverted := l.home != "", l.current != "" && l.current != l.home
	atHome, atCurrent := slices.Contains(holders, l.home), diverted && slices.Contains(holders, l.current)
	homeHasTable := slices.Contains(l.tables, l.home)
	switch {
	case atHome && !atCurrent:
		return l.home, nil
	case atCurrent && !atHome && (knowsHome || len(holders) == 1):
		return l.current, nil
	case len(holders) > 0:
		return "", fmt.Errorf("%w: a row of this name is in %s; if one is left over, delete it, or else %s", errAmbiguous, strings.Join(holders, " and "), l.cure)
	case diverted && slices.Equal(l.tables, []string{l.current}):
		return l.current, nil // a migration has made it
	case knowsHome && (homeHasTable || !diverted):
		return l.home, nil
	}
	return "", fmt.Errorf("%w: there is no record yet, and the session's schema is not a default; %s", errAmbiguous, l.cure)
}

func postgresLayout(ctx context.Context, conn *sql.Conn) (layout, error) {
	// One statement, because a pooler may send the next to another session. SET does not change reset_val.
	const query = `SELECT s.setting, s.reset_val, s.boot_val, current_user::text, session_user::text, n.nspname::text, c.oid IS NOT NULL,
		coalesce(has_table_privilege(c.oid, 'SELECT') OR has_table_privilege(session_user, c.oid, 'SELECT'), false)
		FROM pg_catalog.pg_settings s, pg_catalog.pg_namespace n
		LEFT JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = '` + tableName + `' AND c.relpersistence <> 't'
		WHERE s.name = 'search_path' AND (has_schema_privilege(n.oid, 'USAGE') OR has_schema_privilege(session_user, n.oid, 'USAGE'))
		ORDER BY n.nspname`
	l := layout{rowQuery: "SELECT count(*) FROM %s WHERE name = $1", cure: "set search_path to the record's schema in the data source name, or for the role"}
	rows, err := conn.QueryContext(ctx, query)
	if err != nil {
		return l, err
	}
	defer rows.Close()
	var path, defaultPath, builtInPath, role, login string
	hasTable := map[string]bool{} // of each schema that the user may enter
	for rows.Next() {
		var schema string
		var exists, readable bool
		if err := rows.Scan(&path, &defaultPath, &builtInPath, &role, &login, &schema, &exists, &readable); err != nil {
			return l, err
		}
		schema = quote(schema, `"`)
		hasTable[schema] = exists
		if readable {
			l.tables = append(l.tables, schema)
		}
	}
	l.current, _ = search(path, role, hasTable)
	found, first := search(defaultPath, login, hasTable)
	l.home = cmp.Or(found, first)
	l.chosen = l.home != "" && defaultPath != builtInPath && path == defaultPath && l.current == found
	return l, rows.Err()
}

var pathElement = regexp.MustCompile(`"((?:[^"]|"")*)"|[^\s,]+`)

// search returns the first schema of a search_path that has the table, and the first that exists.
func search(path, user string, hasTable map[string]bool) (found, first string) {
	for _, element := range pathElement.FindAllStringSubmatch(path, -1) {
		name := strings.ReplaceAll(element[1], `""`, `"`)
		if !strings.HasPrefix(element[0], `"`) {
			name = strings.Map(lowerASCII, element[0])
		}
		if name == "$user" {
			name = user
		}
		schema := quote(name, `"`)
		has, exists := hasTable[schema]
		if exists {
			first = cmp.Or(first, schema)
		}
		if has {
			return schema, first
		}
	}
	return "", first
}

func lowerASCII(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return r - 'A' + 'a'
	}
	return r
}

// mysqlLayout knows no home after a USE, because the session forgets the database of its login.
func mysqlLayout(ctx context.Context, conn *sql.Conn, isOwn bool) (layout, error) {
	l := layout{rowQuery: "SELECT count(*) FROM %s WHERE name = ?", cure: "use arbiter.OpenSQL, and name the record's database in the data source name"}
	var database sql.NullString
	if err := conn.QueryRowContext(ctx, "SELECT DATABASE()").Scan(&database); err != nil {
		return l, err
	}
	if !database.Valid {
		return l, errors.New("the connection has no database: name one in the data source name")
	}
	current := quote(database.String, "`")
	var uses int
	if !isOwn {
		err := conn.QueryRowContext(ctx, "SHOW SESSION STATUS LIKE 'Com_change_db'").Scan(new(string), &uses)
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return l, err
		}
	}
	if uses == 0 {
		l.home, l.chosen = current, true
		return l, nil
	}
	rows, err := conn.QueryContext(ctx, "SELECT table_schema FROM information_schema.tables WHERE table_name = '"+tableName+"' ORDER BY 1")
	if err != nil {
		return l, err
	}
	defer rows.Close()
	for rows.Next() {
		var schema string
		if err := rows.Scan(&schema); err != nil {
			return l, err
		}
		l.tables = append(l.tables, quote(schema, "`"))
	}
	if slices.Contains(l.tables, current) {
		l.current = current
	}
	return l, rows.Err()
}

func quote(identifier, mark string) string {
	return mark + strings.ReplaceAll(identifier, mark, mark+mark) + mark
}
