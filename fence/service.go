package fence

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"regexp"
	"slices"
	"strconv"
)

// A name belongs to the service that has stored its token. A second row in the table of tokens says which
// that is, so no table has to be altered, and the reset of the tokens to 0 frees all names. Both rows are
// written in one statement, and the service's row changes only together with the token.

// serviceRow is the name of that row. It is a hash, because a name may fill its column. Part of the stored format.
func serviceRow(name string) string {
	sum := sha256.Sum256([]byte(name))
	return "raftlock:service:" + hex.EncodeToString(sum[:16])
}

// serviceID is the number in that row. It is negative, so that it passes for no token. Part of the stored format.
func serviceID(service string) int64 {
	sum := sha256.Sum256([]byte(service))
	return -1 - int64(binary.BigEndian.Uint64(sum[:])>>2)
}

// serviceStatements take the places of the statements with their names, if the caller's service is known.
// They return the token of another service as a negative number, and do not replace it.
type serviceStatements struct {
	read, offer, first, store template

	// Check cannot read first in MySQL and SQLite. It sends enter in place of store, and share reads the service.
	enter, share template
}

// signedToken is the token of the row t, negated if the name is another service's. lock ends the subquery.
func signedToken(tokens, row, service, lock string) string {
	return `CASE WHEN (SELECT s.token FROM ` + tokens + ` s WHERE s.name = ` + row + lock + `) NOT IN (0, ` + service + `) THEN -t.token ELSE t.token END`
}

// A template is a statement whose arguments have names: {name}, {token}, {row}, {service}, and {seen}, which is
// the token that the caller has read.
type template struct {
	text      string
	arguments []string
}

var templateArgument = regexp.MustCompile(`\{(name|token|row|service|seen)\}`)

func newTemplate(dialect Dialect, text string) (t template) {
	t.text = templateArgument.ReplaceAllStringFunc(text, func(argument string) string {
		if dialect != PostgreSQL || !slices.Contains(t.arguments, argument) {
			t.arguments = append(t.arguments, argument)
		}
		if dialect != PostgreSQL {
			return "?"
		}
		return "$" + strconv.Itoa(1+slices.Index(t.arguments, argument))
	})
	return t
}

// A query is a statement with its arguments.
type query struct {
	text string
	args []any
}

func (ask asker) query(q query) (int64, error) { return ask(q.text, q.args...) }

// choose returns forService if the caller's service is known, and otherwise plain with its arguments.
func (c call) choose(forService template, seen int64, plain string, args ...any) query {
	if c.service == "" {
		return query{plain, args}
	}
	q := query{forService.text, make([]any, len(forService.arguments))}
	values := map[string]any{"{name}": c.name, "{token}": c.token, "{row}": serviceRow(c.name), "{service}": serviceID(c.service), "{seen}": seen}
	for i, argument := range forService.arguments {
		q.args[i] = values[argument]
	}
	return q
}

func (c call) readQuery() query { return c.choose(c.sql.service.read, 0, c.sql.read, c.name) }

func (c call) firstQuery() query {
	return c.choose(c.sql.service.first, 0, c.sql.first, c.name, c.token)
}

func (c call) storeQuery(seen int64) query {
	return c.choose(c.sql.service.store, seen, c.sql.store, c.name, c.token)
}

func (c call) offerQuery(seen int64) query {
	switch c.dialect {
	case SQLite: // any transaction waits for the one that is open
		return c.storeQuery(seen)
	case PostgreSQL:
		return c.choose(c.sql.service.offer, seen, c.sql.offer, c.name, c.token)
	}
	return c.choose(c.sql.service.offer, seen, c.sql.offer, c.name, c.token, c.name)
}

func (c call) shareQuery() query {
	if !c.hasNotRead {
		return query{c.sql.share, []any{c.name}}
	}
	return c.choose(c.sql.service.share, 0, c.sql.share, c.name)
}
