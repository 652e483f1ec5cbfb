package lockcheck

import "slices"

// query is one SELECT, which may be part of another.
type query struct {
	text   tokens
	tables []string
	where  conditions
}

// queries returns the SELECTs of a statement, the innermost first.
func (args arguments) queries(text tokens) (all []query) {
	for _, t := range text {
		all = append(all, args.queries(t.inner)...)
	}
	if !text.has("select") {
		return all
	}
	q := query{text: text, where: args.conditions(text.clause("where", "group", "order", "limit", "offset", "fetch", "for", "lock", "union"))}
	for i, t := range text {
		if t.is("from", "join") && text.at(i+1).isName() {
			q.tables = append(q.tables, text[i+1].text)
		}
	}
	return append(all, q)
}

// reads reports whether the result depends on a column.
func (q query) reads(column string) bool {
	isStar := func(item tokens) bool { return item[len(item)-1].text == "*" }
	return q.text.mentions(column) || slices.ContainsFunc(q.text.clause("select", "from").split(","), isStar)
}

// summarizes reports whether a further row can change the result, as with a count or the newest row.
func (q query) summarizes() bool {
	for i, t := range q.text {
		if t.is("desc") || t.is("select") && callsAggregate(q.text[i:].clause("select", "from")) {
			return true
		}
	}
	return false
}

func callsAggregate(ts tokens) bool {
	for i, t := range ts {
		if t.is("count", "sum", "max", "min") && ts.at(i+1).kind == group || callsAggregate(t.inner) {
			return true
		}
	}
	return false
}

// locksRows recognizes FOR UPDATE, FOR SHARE and their variants.
func (q query) locksRows() bool { return q.text.has("for", "lock") && q.text.has("update", "share") }
