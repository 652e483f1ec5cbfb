package lockcheck

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

type writeKind int

const (
	overwrite writeKind = iota // of a value that was read
	increment                  // safe by itself, but an overwrite can lose it
	insert                     // after a summary of the rows, such as their count
)

// write is a change of one column, or an insert.
type write struct {
	kind    writeKind
	table   string
	column  string // empty for an insert
	subject string // two writes can conflict only if they have the same; it begins the report
	by      Caller
	read    *read // nil for an increment
	// state is what the read has demanded of the columns that change, such as status = 'new'.
	state   values
	rowLock []string // the locks of the database that have lasted since the read

	// settle sets the rest.
	locks  []*Grant
	meant  bool // the work has taken a lock itself
	report string
}

// settle keeps the locks that have lasted from the read until now, the commit.
func (w *write) settle() {
	first, text := w.by, fmt.Sprintf("%s changes it at %s", w.by.Process, w.by.Site)
	if w.read != nil {
		first = w.read.by
		text = fmt.Sprintf("%s reads at %s and writes at %s", w.by.Process, first.Site, w.by.Site)
	}
	w.locks = unreleased(first.Held)
	var named []string
	for _, g := range unique(slices.Concat(first.Own, w.by.Own)) {
		switch {
		case g.Released:
			named = append(named, fmt.Sprintf("%v, which is released before the commit", g))
		case !slices.Contains(first.Held, g):
			named = append(named, fmt.Sprintf("%v, which is taken after the read", g))
		default:
			named = append(named, g.String())
		}
	}
	w.meant, w.report = named != nil, text+", without a lock"
	if w.meant {
		w.report = text + ", under " + strings.Join(named, " and ")
	}
}

// exemption returns the narrowest option that makes the check ignore w.
func (w *write) exemption() string {
	if w.kind == insert {
		return fmt.Sprintf("WithExemptTables(%q)", w.table)
	}
	return fmt.Sprintf("WithExemptColumns(%q, %q)", w.table, w.column)
}

func unique(grants []*Grant) (all []*Grant) {
	for _, g := range grants {
		if !slices.Contains(all, g) {
			all = append(all, g)
		}
	}
	return all
}

// racesWith reports whether one of the two could have been lost, if they had overlapped.
func (w *write) racesWith(other *write) bool {
	lockless := !w.meant && !other.meant
	switch {
	case w.kind == increment && other.kind == increment:
		return false
	case lockless && w.kind == insert: // a unique index may protect it
		return false
	case lockless && w.by.Process == other.by.Process: // a mutex may protect it
		return false
	case w.state.contradict(other.state): // the stages of a pipeline never have a row at the same time
		return false
	}
	sameRowLock := slices.ContainsFunc(w.rowLock, func(lock string) bool { return slices.Contains(other.rowLock, lock) })
	return !sameRowLock && !anyExcludes(w.locks, other.locks)
}

func (w *write) replaces(other *write) bool {
	return w.kind == other.kind && maps.Equal(w.state, other.state)
}
