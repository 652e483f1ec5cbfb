package lockcheck

// part is a statement without its WITH clause, or the body of one of that clause's tables.
type part struct {
	text tokens
	name string // of the table; "" for the main statement
}

// parts returns the tables of a WITH clause, and the main statement last. There is always one.
func parts(text tokens) (all []part) {
	if !text.at(0).is("with") {
		return []part{{text: text}}
	}
	rest := text[1:]
	if rest.at(0).is("recursive") {
		rest = rest[1:]
	}
	main := rest.index("select", "insert", "update", "delete", "merge", "replace")
	for _, table := range rest[:main].split(",") {
		for _, t := range table.clause("as") { // MATERIALIZED may come first
			if t.kind == group {
				all = append(all, withName(parts(t.inner), table[0].text)...)
				break
			}
		}
	}
	return append(all, part{text: rest[main:]})
}

func withName(all []part, name string) []part {
	all[len(all)-1].name = name
	return all
}

// changesRows guesses whether a part has had an effect. The database counts only the rows of the
// main statement, so their absence says something only about the tables that it uses.
func (p part) changesRows(main part, rows int64) bool {
	return rows != 0 || p.name != "" && !main.text.mentions(p.name)
}
