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

// Exemption is a table whose writes need no lock. With columns, it covers only their updates.
type Exemption struct {
	Table   string
	Columns []string
}

// Rows finds values that are read and then overwritten under locks that do not exclude each other.
type Rows struct {
	exempt []Exemption
	texts  map[string][]tokens
	reads  map[string][]*read  // the latest, by goroutine
	writes map[string][]*write // the latest of each kind, by subject

	unjudged []Unjudged
}

// NewRows returns a check that ignores some writes. It also ignores case, and the schema of a table.
func NewRows(exempt []Exemption) *Rows {
	r := &Rows{texts: map[string][]tokens{}, reads: map[string][]*read{}, writes: map[string][]*write{}}
	for _, e := range exempt {
		e.Table = e.Table[strings.LastIndex(e.Table, ".")+1:]
		r.exempt = append(r.exempt, e)
	}
	return r
}

func (r *Rows) exempts(w *write) bool {
	isColumn := func(column string) bool { return strings.EqualFold(column, w.column) }
	return slices.ContainsFunc(r.exempt, func(e Exemption) bool {
		return strings.EqualFold(e.Table, w.table) && (len(e.Columns) == 0 || slices.ContainsFunc(e.Columns, isColumn))
	})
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
			"Hold the same exclusive lock in both places, from the read to the commit. If this write needs no lock, use %s",
			w.subject, earlier[i].report, w.report, w.exemption())
	}
	r.writes[w.subject] = append(slices.DeleteFunc(earlier, w.replaces), w)
	return nil
}
