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

var (
	errAmbiguous   = errors.New("cannot tell which schema has the record")
	errUsedSession = fmt.Errorf("%w: a pooled connection has changed its schema, and the pool gave no new one; use arbiter.OpenSQLConnector", errAmbiguous)
)

// A layout says where a session could look for the table. All schemas are quoted.
type layout struct {
	home     string   // where an unchanged session finds or creates the table; "" if unknown
	current  string   // where this session does
	changed  bool     // a statement has changed where this session looks
	named    bool     // the connection's settings name home
	tables   []string // the schemas with a table that the user may read
	rowQuery string   // (name) counts the rows, with %s for the table
	cure     string
}

// findTable returns the name of the table, with its schema.
func findTable(ctx context.Context, conn *sql.Conn, from origin, dialect fence.Dialect, name string) (table string, err error) {
	find := func(ctx context.Context, conn *sql.Conn) error {
		var l layout
		if dialect == fence.MySQL {
			l, err = mysqlLayout(ctx, conn, from)
		} else {
			l, err = postgresLayout(ctx, conn)
		}
		if err != nil {
			return err
		}
		schema, err := l.choose(from, func(schema string) (bool, error) {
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

// choose returns the schema of the record. A changed session may belong to a program that changes
// each of its connections, or a pool has passed on a tenant's. Only a new connection tells which.
func (l layout) choose(from origin, hasRow func(schema string) (bool, error)) (string, error) {
	schema := l.current
	if from == fromSource {
		schema = l.home
	}
	switch {
	case l.changed && from == fromPool:
		return "", errUsedSession
	case schema == "":
		return "", fmt.Errorf("%w: the search_path has no schema that this user may use; %s", errAmbiguous, l.cure)
	case l.named && schema == l.home:
		return schema, nil
	}
	if slices.Contains(l.tables, schema) {
		found, err := hasRow(schema)
		if found || err != nil {
			return schema, err
		}
	}
	// A row elsewhere is another environment's, or it is ours and a pooler has passed on a tenant's session.
	for _, other := range l.tables {
		if other == schema {
			continue
		}
		found, err := hasRow(other)
		if err != nil {
			return "", err
		}
		if found {
			return "", fmt.Errorf("%w: a row of this name is in %s, but not in %s; if it is left over, delete it, or else %s", errAmbiguous, other, schema, l.cure)
		}
	}
	return schema, nil
}

func postgresLayout(ctx context.Context, conn *sql.Conn) (layout, error) {
	// One statement, because a pooler may send the next to another session. SET does not change reset_val.
	const query = `SELECT s.setting, s.reset_val, s.boot_val, current_user::text, session_user::text, n.nspname::text, c.oid IS NOT NULL,
		coalesce(has_table_privilege(c.oid, 'SELECT') OR has_table_privilege(session_user, c.oid, 'SELECT'), false)
		FROM pg_catalog.pg_settings s, pg_catalog.pg_namespace n
		LEFT JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = '` + tableName + `' AND c.relpersistence <> 't'
		WHERE s.name = 'search_path' AND (has_schema_privilege(n.oid, 'USAGE') OR has_schema_privilege(session_user, n.oid, 'USAGE'))
		ORDER BY n.nspname`
	l := layout{rowQuery: "SELECT count(*) FROM %s WHERE name = $1", cure: "set search_path to this program's schema in the data source name, or for the role"}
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
	l.home, l.current = search(defaultPath, login, hasTable), search(path, role, hasTable)
	l.changed = path != defaultPath || l.current != l.home
	l.named = defaultPath != builtInPath
	return l, rows.Err()
}

var pathElement = regexp.MustCompile(`"((?:[^"]|"")*)"|[^\s,]+`)

// search returns the first schema of a search_path that has the table, or else the first that exists.
func search(path, user string, hasTable map[string]bool) string {
	var first string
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
			return schema
		}
	}
	return first
}

func lowerASCII(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return r - 'A' + 'a'
	}
	return r
}

// mysqlLayout knows no home after a USE, because the session forgets the database of its login.
func mysqlLayout(ctx context.Context, conn *sql.Conn, from origin) (layout, error) {
	l := layout{rowQuery: "SELECT count(*) FROM %s WHERE name = ?", cure: "name this program's database in the data source name, and not with USE"}
	var database sql.NullString
	if err := conn.QueryRowContext(ctx, "SELECT DATABASE()").Scan(&database); err != nil {
		return l, err
	}
	if !database.Valid {
		return l, errors.New("the connection has no database: name one in the data source name")
	}
	l.current = quote(database.String, "`")
	var uses int
	if from != fromSource {
		err := conn.QueryRowContext(ctx, "SHOW SESSION STATUS LIKE 'Com_change_db'").Scan(new(string), &uses)
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return l, err
		}
	}
	if uses == 0 {
		l.home, l.named = l.current, true
		return l, nil
	}
	l.changed = true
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
	return l, rows.Err()
}

func quote(identifier, mark string) string {
	return mark + strings.ReplaceAll(identifier, mark, mark+mark) + mark
}
