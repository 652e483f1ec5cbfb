package fence

import (
	"encoding/json"
	"slices"
	"strings"
)

// postgresBatches passes the names as one array.
//
// It shares tokens by locking their rows, because the advisory locks of all sessions must fit into a table for a
// few thousand. Whoever stores a token updates its row, and so waits for those locks as well.
type postgresBatches struct{ *postgres }

// eachOfArray yields the elements of the first argument, in order.
const eachOfArray = ` FROM unnest($1::text::text[]) WITH ORDINALITY AS n(name, position)`

var arrayEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// postgresArray returns the literal of an array, because drivers have no common way to pass a slice.
func postgresArray(elements []string) string {
	escaped := make([]string, len(elements))
	for i, element := range elements {
		escaped[i] = arrayEscaper.Replace(element)
	}
	return `{"` + strings.Join(escaped, `","`) + `"}`
}

// read needs no lock for latest, because tokens are stored only at READ COMMITTED.
func (p postgresBatches) read(e executor, rows []string, _ bool) (numbers []int64, _ error) {
	var list string
	text := `SELECT json_agg(COALESCE((SELECT token FROM ` + p.tokens + ` t WHERE t.name = n.name), 0) ORDER BY position)::text` + eachOfArray
	if err := e.row(text, postgresArray(rows)).Scan(&list); err != nil {
		return nil, err
	}
	err := json.Unmarshal([]byte(list), &numbers)
	return numbers, err
}

func (p postgresBatches) lockEach(key string, names []string) query {
	return query{`SELECT count(pg_advisory_xact_lock(` + key + `))` + eachOfArray + ` WHERE (SELECT ` + p.limits + `)`, []any{postgresArray(names)}}
}

func (p postgresBatches) queue(names []string) query { return p.lockEach(p.queueKey(`n.name`), names) }

func (p postgresBatches) lock(names, _ []string) query {
	return p.lockEach(p.tokenKey(`n.name`), names)
}

func (p postgresBatches) try(names []string) query {
	return query{`SELECT bool_and(` + p.tryLocks(`n.name`) + `)::int` + eachOfArray + ` WHERE (SELECT ` + p.limits + `)`, []any{postgresArray(names)}}
}

func (p postgresBatches) write(rows []string, numbers []int64) query {
	list, _ := json.Marshal(numbers) // cannot fail
	return query{
		`WITH written AS (` + p.insert(`name`, `number`) + ` FROM unnest($1::text::text[], translate($2::text, '[]', '{}')::bigint[]) AS n(name, number)` +
			` ON CONFLICT (name) DO UPDATE SET token = excluded.token) SELECT 1`,
		[]any{postgresArray(rows), string(list)},
	}
}

// share fails with 40001 above READ COMMITTED, if a row has changed since the snapshot.
func (p postgresBatches) share(e executor, _ session, names []string, token int64) (int64, error) {
	return e.ask(`SELECT count(*) FROM (SELECT FROM `+p.tokens+` WHERE name = ANY (ARRAY(SELECT unnest($1::text::text[]))) AND token = $2::bigint AND (SELECT `+p.limits+`)`+
		` ORDER BY name FOR SHARE) AS held`, postgresArray(names), token)
}

// listBatches has a parameter for each name, for MySQL and SQLite.
type listBatches struct {
	dialect      Dialect
	tokens, runs string
}

// repeated returns n times the text, with commas.
func repeated(text string, n int) string { return strings.Repeat(", "+text, n)[2:] }

func arguments(names []string) []any {
	args := make([]any, len(names))
	for i, name := range names {
		args[i] = name
	}
	return args
}

// from selects n rows. MySQL must not scan the table instead, because it would lock the rows of other names.
func (b listBatches) from(n int) string {
	return ` FROM ` + b.tokens + b.inMySQL(` FORCE INDEX (PRIMARY)`) + ` WHERE name IN (` + repeated(`?`, n) + `)`
}

func (b listBatches) inMySQL(text string) string {
	if b.dialect != MySQL {
		return ""
	}
	return text
}

// upsert inserts n rows, and sets the token of those that exist to the expression for the dialect.
func (b listBatches) upsert(row string, n int, mysql, sqlite string) string {
	insert := `INSERT INTO ` + b.tokens + ` (name, token) VALUES ` + repeated(row, n)
	if b.dialect == MySQL {
		return insert + ` ON DUPLICATE KEY UPDATE token = ` + mysql
	}
	return insert + ` ON CONFLICT (name) DO UPDATE SET token = ` + sqlite
}

func (b listBatches) read(e executor, rows []string, latest bool) ([]int64, error) {
	text := `SELECT name, token` + b.from(len(rows))
	if latest {
		text += b.inMySQL(` LOCK IN SHARE MODE`)
	}
	result, err := e.rows(text, arguments(rows)...)
	if err != nil {
		return nil, err
	}
	defer result.Close()
	found := make(map[string]int64, len(rows))
	for result.Next() {
		var name string
		var number int64
		if err := result.Scan(&name, &number); err != nil {
			return nil, err
		}
		found[name] = number
	}
	numbers := make([]int64, len(rows))
	for i, name := range rows {
		numbers[i] = found[name]
	}
	return numbers, result.Err()
}

func (b listBatches) queue(names []string) query {
	if b.dialect == SQLite { // any write takes its only lock
		return b.lock(nil, names[:1])
	}
	return query{`INSERT INTO ` + b.runs + ` (name, due) VALUES ` + repeated(`(?, -1)`, len(names)) + ` ON DUPLICATE KEY UPDATE due = due`, arguments(names)}
}

func (b listBatches) try(names []string) query {
	return query{`SELECT count(*) + 1` + b.from(len(names)) + ` FOR UPDATE` + noWait, arguments(names)}
}

// lock inserts the missing rows, because the lock of a missing row is a gap that other names share.
func (b listBatches) lock(_, rows []string) query {
	return query{b.upsert(`(?, 0)`, len(rows), `token`, `token`), arguments(rows)}
}

func (b listBatches) write(rows []string, numbers []int64) query {
	q := query{text: b.upsert(`(?, ?)`, len(rows), `VALUES(token)`, `excluded.token`)}
	for i, name := range rows {
		q.args = append(q.args, name, numbers[i])
	}
	return q
}

func (b listBatches) share(e executor, s session, names []string, token int64) (_ int64, err error) {
	switch {
	case s.galera(): // see statements.rewrite
		_, err = e.ask(b.upsert(`(?, 0)`, 2*len(names), `-token`, ""), arguments(slices.Concat(names, names))...)
	case b.dialect == SQLite:
		_, err = e.query(b.queue(names))
	}
	if err != nil {
		return 0, err
	}
	return e.ask(`SELECT count(*)`+b.from(len(names))+` AND token = ?`+b.inMySQL(` LOCK IN SHARE MODE`), append(arguments(names), token)...)
}
