package lockcheck

import "slices"

// Unjudged is a write of which the check cannot say whether it has the right lock.
type Unjudged struct{ Site, Table, Why string }

// Unjudged returns such writes since its last call. It may repeat them.
func (r *Rows) Unjudged() []Unjudged {
	all := r.unjudged
	r.unjudged = nil
	return all
}

func (r *Rows) noteUnjudged(text tokens, changes []change, by Caller) {
	note := func(table, column, why string) {
		if !r.exempts(&write{table: table, column: column}) {
			r.unjudged = append(r.unjudged, Unjudged{by.Site, table, why})
		}
	}
	if table, form := unknownForm(text); form != "" {
		note(table, "", form)
	}
	for _, c := range changes {
		switch {
		case c.conditional: // it needs no lock
		case c.vague:
			if slices.ContainsFunc(slices.Concat(c.overwritten, c.incremented, c.computed), func(column string) bool {
				return !r.exempts(&write{table: c.table, column: column})
			}) {
				note(c.table, "", "an update whose rows no equality identifies")
			}
		default:
			for _, column := range c.computed {
				note(c.table, column, "an update that computes "+column+" in SQL")
			}
		}
	}
}

// unknownForm names a kind of write that has no rule. form is "" for any other statement.
func unknownForm(text tokens) (table, form string) {
	into := text.clause("into", "values", "select")
	switch first := text.at(0); {
	case first.is("delete"):
		return text.clause("from").at(0).text, "DELETE"
	case first.is("merge"):
		return into.at(0).text, "MERGE"
	case first.is("truncate"):
		if text.at(1).is("table") {
			text = text[1:]
		}
		return text.at(1).text, "TRUNCATE"
	case first.is("copy") && text.has("from"):
		return text.at(1).text, "COPY"
	case first.is("call", "do"):
		return "", "a procedure"
	case !first.is("insert", "replace"):
		return "", ""
	case text.has("select"):
		return into.at(0).text, "INSERT … SELECT"
	case skipsOrReplaces(text):
		return into.at(0).text, "an insert that skips or replaces an existing row"
	case into.at(len(into)-1).kind != group:
		return into.at(0).text, "an insert without a list of columns"
	}
	return "", ""
}
