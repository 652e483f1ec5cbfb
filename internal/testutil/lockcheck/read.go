package lockcheck

import (
	"slices"
	"time"
)

const (
	// A read outside of a write's transaction and locks belongs to the same work if it is this recent.
	recentRead = time.Second
	keptReads  = 64 // for each goroutine
)

// read is a query that a later write may depend on.
type read struct {
	query
	by       Caller
	tx       *transaction // nil outside of one
	found    bool         // it has returned a row
	rowLocks []string     // that its transaction had then
	used     map[string]bool
}

// precedes reports whether r is part of the same work as a write to a table.
func (r *read) precedes(table string, by Caller, tx *transaction) bool {
	sameTx := tx != nil && r.tx == tx
	sameHold := slices.ContainsFunc(r.by.Own, func(g *Grant) bool { return slices.Contains(by.Own, g) })
	isRecent := by.Now.Sub(r.by.Now) <= recentRead
	sameWork := sameTx || sameHold || isRecent
	return sameWork && slices.Contains(r.tables, table)
}

// use reports whether this is the first write to a subject since the read. A later one does not depend on it.
func (r *read) use(subject string) (first bool) {
	first = !r.used[subject]
	r.used[subject] = true
	return first
}
