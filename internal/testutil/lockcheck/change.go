package lockcheck

import (
	"maps"
	"slices"
	"strings"
)

// change is an UPDATE, or one row of an INSERT.
type change struct {
	table    string
	inserted values // nil unless it is a plain INSERT

	key         values // identifies the rows that it updates
	vague       bool   // key does not say which rows it updates
	upsert      bool
	conditional bool     // it checks a version, or any other value that it changes
	overwritten []string // the columns that get a value from the service
	incremented []string // the columns whose new value the database computes from the old one
	computed    []string // the columns that get another expression of the service's values or of a query
}

// changes returns nil for a statement of another kind.
func (args arguments) changes(text tokens) []change {
	switch {
	case text.at(0).is("update"):
		c := change{table: text.at(1).text}
		if text.at(1).is("only") {
			c.table = text.at(2).text
		}
		where := args.conditions(text.clause("where", "returning", "order", "limit"))
		c.assign(text.clause("set", "where", "from", "returning"), where, nil, args)
		joinsOrLimits := text.has("from", "join", "limit")
		filtersWithoutKey := len(where.others) > 0 && c.key.where() == ""
		c.vague = c.vague || joinsOrLimits || filtersWithoutKey
		return []change{c}
	case text.at(0).is("insert") && !text.has("select") && !skipsOrReplaces(text):
		return args.inserts(text)
	}
	return nil
}

func skipsOrReplaces(insert tokens) bool {
	return insert.has("nothing") || insert[:insert.index("into")].has("ignore", "replace")
}

func (args arguments) inserts(text tokens) (all []change) {
	target := text.clause("into", "values")
	columns := target.at(len(target) - 1).inner.names()
	for _, tuple := range text.clause("values", "on", "as", "returning").split(",") {
		row := values{}
		for i, expression := range tuple[0].inner.split(",") {
			if value, ok := args.value(expression); ok && i < len(columns) {
				row[columns[i]] = value
			}
		}
		c := change{table: target.at(0).text}
		if text.has("update") {
			c.upsertOf(text, row, args)
		} else {
			c.inserted = row
		}
		all = append(all, c)
	}
	return all
}

// upsertOf understands ON CONFLICT (key) DO UPDATE, and ON DUPLICATE KEY UPDATE. The second does
// not name its key, so all columns that it does not assign stand for it.
func (c *change) upsertOf(text tokens, row values, args arguments) {
	assignments := text.clause("update", "where", "returning")
	if assignments.at(0).is("set") {
		assignments = assignments[1:]
	}
	c.assign(assignments, args.conditions(text.clause("where", "returning")), row, args)
	target := text.clause("conflict").at(0).inner
	c.upsert, c.key = true, maps.Clone(row)
	maps.DeleteFunc(c.key, func(column, _ string) bool {
		if target != nil {
			return !target.mentions(column)
		}
		return assignments.mentions(column)
	})
	c.vague = len(c.key) == 0 || len(c.key) < len(target.names())
}

// assign reads a SET clause. row is nil except for an upsert.
func (c *change) assign(clause tokens, where conditions, row values, args arguments) {
	c.key = maps.Clone(where.equal)
	_, c.conditional = where.equal["xmin"] // PostgreSQL's own version of a row
	var changed []string
	for _, assignment := range clause.split(",") {
		if !assignment[0].isName() || !assignment.at(1).is("=") {
			c.computed = append(c.computed, assignment[0].inner.names()...) // (a, b) = …
			continue
		}
		column, expression := assignment[0].text, assignment[2:]
		value, given := args.value(expression)
		if isProposed(expression) {
			value, given = row[column]
		}
		old, compared := where.equal[column]
		if given && compared && value == old {
			continue
		}
		changed, c.conditional = append(changed, column), c.conditional || compared
		delete(c.key, column)
		switch {
		case isBookkeeping(column):
		case given || expression.names() == nil:
			c.overwritten = append(c.overwritten, column)
		case expression.mentions(column) && !mayOverwrite(expression):
			c.incremented = append(c.incremented, column)
		case expression.hasParameter() || expression.mentions("select") || mayOverwrite(expression):
			c.computed = append(c.computed, column)
		}
	}
	c.compare(where.others, changed)
}

// compare reads the conditions that are no equalities. "token <= $1" admits the same token again, so
// it is no version check.
func (c *change) compare(terms []tokens, changed []string) {
	for _, term := range terms {
		if term.mentions(changed...) {
			c.conditional = c.conditional || !term.has("<=", ">=")
		} else if term.mentions("in", "any", "or", "like", "between", "select") {
			c.vague = true
		}
	}
}

// mayOverwrite recognizes a partial update, which chooses between the old value and one from the service.
// COALESCE(n, 0) + $1 does not choose, so it stays an increment.
func mayOverwrite(expression tokens) bool {
	isCallOfCoalesce := len(expression) == 2 && expression[0].is("coalesce")
	chooses := isCallOfCoalesce || expression.at(0).is("case")
	return chooses && (expression.hasParameter() || expression.hasProposed())
}

// hasProposed reports whether an expression has a column of the row that an upsert would have inserted.
func (ts tokens) hasProposed() bool {
	return slices.ContainsFunc(ts, func(t token) bool { return isProposed(tokens{t}) || t.inner.hasProposed() })
}

// isProposed recognizes the value that an upsert would have inserted.
func isProposed(expression tokens) bool {
	first := expression.at(0)
	isColumnOfNewRow := len(expression) == 1 && slices.Contains([]string{"excluded", "new"}, first.qualifier)
	isCallOfValues := len(expression) == 2 && first.is("values")
	return isColumnOfNewRow || isCallOfValues
}

// isBookkeeping recognizes a column such as updated_at, which an ORM sets in every statement.
func isBookkeeping(column string) bool {
	return strings.Contains(column, "updated") || strings.Contains(column, "modified")
}
