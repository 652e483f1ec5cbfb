package lockcheck

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Caller is the work that makes a statement.
type Caller struct {
	Process, Goroutine string
	Site               string
	Now                time.Time
	// Held has all grants of the process, because work may rely on one that its context does not show.
	Held []*Grant
	Own  []*Grant // those of its context or its goroutine, which a report names
}

// Rows finds values that are read and then overwritten under locks that do not exclude each other.
type Rows struct {
	exempt []string
	texts  map[string][]tokens
	reads  map[string][]*read  // the latest, by goroutine
	writes map[string][]*write // the latest of each kind, by subject
}

// NewRows returns a check that ignores some tables. It also ignores case, and the schema of a table.
func NewRows(exempt []string) *Rows {
	r := &Rows{texts: map[string][]tokens{}, reads: map[string][]*read{}, writes: map[string][]*write{}}
	for _, table := range exempt {
		r.exempt = append(r.exempt, strings.ToLower(table[strings.LastIndex(table, ".")+1:]))
	}
	return r
}

// Forget ends a goroutine's piece of work, so that its next write does not depend on its reads so far.
func (r *Rows) Forget(goroutine string) { delete(r.reads, goroutine) }

// Checked reports whether any write was understood.
func (r *Rows) Checked() bool { return len(r.writes) > 0 }

func (r *Rows) lex(text string) []tokens {
	if _, known := r.texts[text]; !known {
		r.texts[text] = lex(text)
	}
	return r.texts[text]
}

// commit compares a write with the latest ones only. So a row can move from one lock to another, if
// the work that moves it holds both.
func (r *Rows) commit(w *write) error {
	w.settle()
	earlier := r.writes[w.subject]
	i := slices.IndexFunc(earlier, w.racesWith)
	if i >= 0 {
		return fmt.Errorf("%s under locks that do not exclude each other:\n\t%s\n\t%s\n"+
			"Hold the same exclusive lock in both places, from the read to the commit. If something else protects the table, use WithExemptTables(%q)",
			w.subject, earlier[i].report, w.report, w.table)
	}
	r.writes[w.subject] = append(slices.DeleteFunc(earlier, w.replaces), w)
	return nil
}
