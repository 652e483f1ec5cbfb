package lockcheck

import (
	"cmp"
	"database/sql/driver"
	"fmt"
	"maps"
	"slices"
)

// Isolation is what a transaction's level prevents.
type Isolation int

// The levels, as far as they differ for the check.
const (
	ReadCommitted Isolation = iota
	Snapshot                // a lost update, but not two inserts
	Serializable
)

// Statement is a text that the database has run without an error.
type Statement struct {
	SQL  string
	Args []driver.NamedValue
	Rows int64 // that it has returned or changed
	// Foreign marks a statement of a library. Only its effect on the transaction counts.
	Foreign bool
}

// Session is one connection to the database.
type Session struct {
	Default Isolation
	// RepeatableRead is what that level amounts to in this database.
	RepeatableRead Isolation

	rows     *Rows
	tx       *transaction
	advisory bool // it holds a lock of the database that outlasts transactions
}

type transaction struct {
	isolation Isolation
	goroutine string
	rowLocks  []string
	reads     []*read
	writes    []*write
}

// NewSession returns a session outside of a transaction.
func (r *Rows) NewSession() *Session { return &Session{rows: r} }

// Rollback forgets the open transaction, if there is one.
func (s *Session) Rollback() { s.tx = nil }

// Goroutine returns the one that has used the open transaction, or "".
func (s *Session) Goroutine() string {
	if s.tx == nil {
		return ""
	}
	return s.tx.goroutine
}

// Run notes a statement. It returns an error if that commits a write which races with an earlier one.
func (s *Session) Run(st Statement, by Caller) (err error) {
	if s.tx != nil {
		s.tx.goroutine = cmp.Or(s.tx.goroutine, by.Goroutine)
	}
	for _, text := range s.rows.lex(st.SQL) {
		switch first := text[0]; {
		case first.is("commit", "end"):
			err = cmp.Or(err, s.commit())
		case first.is("begin", "start", "set", "rollback"):
			s.control(text)
		case st.Foreign:
		default:
			err = cmp.Or(err, s.noteStatement(text, st, by))
		}
	}
	return err
}

// noteStatement notes the writes before the reads, because no value of the service comes from a read of the same statement.
func (s *Session) noteStatement(text tokens, st Statement, by Caller) (err error) {
	s.noteLocks(text)
	var queries []query
	if text[0].is("select", "with") {
		queries = slices.DeleteFunc(arguments(st.Args).queries(text), func(q query) bool { return q.tables == nil })
	}
	for _, q := range queries {
		if q.locksRows() {
			s.lockRows(q.tables[0], q.where.equal)
		}
	}
	all := parts(text)
	main := all[len(all)-1]
	for _, p := range all {
		changes := arguments(st.Args).changes(p.text)
		s.rows.noteUnjudged(p.text, changes, by)
		err = cmp.Or(err, s.noteChanges(changes, p.changesRows(main, st.Rows), by))
	}
	if text.has("select") {
		s.noteReads(queries, st, by)
	}
	return err
}

func (s *Session) control(text tokens) {
	switch first := text[0]; {
	case first.is("begin", "start"):
		s.tx = &transaction{isolation: s.Default}
	case first.is("rollback") && !text.has("to"):
		s.tx = nil
	}
	level := &s.Default
	if s.tx != nil && !text.has("session") {
		level = &s.tx.isolation
	}
	switch {
	case text.has("serializable", "immediate", "exclusive") && !text.has("constraints"):
		*level = Serializable
	case text.has("repeatable", "snapshot"):
		*level = s.RepeatableRead
	case text.has("committed", "uncommitted"):
		*level = ReadCommitted
	}
}

func (s *Session) commit() (err error) {
	if s.tx == nil {
		return nil
	}
	for _, w := range s.tx.writes {
		err = cmp.Or(err, s.rows.commit(w))
	}
	s.tx = nil
	return err
}

// noteLocks trusts advisory locks and table locks, without comparing their names.
func (s *Session) noteLocks(text tokens) {
	switch {
	case text.mentions("pg_advisory_lock", "pg_try_advisory_lock", "get_lock"):
		s.advisory = true
	case text.mentions("pg_advisory_unlock", "pg_advisory_unlock_all", "release_lock"):
		s.advisory = false
	case s.tx != nil && (text[0].is("lock") || text.mentions("pg_advisory_xact_lock", "pg_try_advisory_xact_lock")):
		s.tx.isolation = Serializable
	}
}

func (s *Session) lockRows(table string, key values) {
	if s.tx != nil {
		s.tx.rowLocks = append(s.tx.rowLocks, table+key.where())
	}
}

func (s *Session) noteReads(queries []query, st Statement, by Caller) {
	for _, q := range queries {
		r := &read{query: q, by: by, tx: s.tx, found: st.Rows > 0, used: map[string]bool{}}
		if s.tx != nil {
			r.rowLocks, s.tx.reads = slices.Clip(s.tx.rowLocks), append(s.tx.reads, r)
		}
		own := s.rows.reads[by.Goroutine]
		s.rows.reads[by.Goroutine] = append(own[max(0, len(own)-keptReads+1):], r)
	}
}

func (s *Session) noteChanges(changes []change, changesRows bool, by Caller) (err error) {
	for _, c := range changes {
		var writes []*write
		switch {
		case !changesRows || s.advisory:
		case c.inserted != nil:
			writes = s.inserts(c, by)
		case !c.vague:
			writes = s.updates(c, by)
		}
		writes = slices.DeleteFunc(writes, s.rows.exempts)
		if c.inserted == nil {
			s.lockRows(c.table, c.key)
		}
		if s.tx != nil {
			s.tx.writes = append(s.tx.writes, writes...)
			continue
		}
		for _, w := range writes {
			err = cmp.Or(err, s.rows.commit(w))
		}
	}
	return err
}

// lastRead returns the latest read of the work that matches, or nil.
func (s *Session) lastRead(table string, by Caller, matches func(*read) bool) *read {
	reads := s.rows.reads[by.Goroutine]
	if s.tx != nil { // it keeps more reads than its goroutine
		reads = slices.Concat(reads, s.tx.reads)
	}
	for _, r := range slices.Backward(reads) {
		if r.precedes(table, by, s.tx) && matches(r) {
			return r
		}
	}
	return nil
}

func (s *Session) updates(c change, by Caller) (writes []*write) {
	row := c.table + c.key.where()
	subject := func(column string) string { return fmt.Sprintf("%s of %s is read and then overwritten", column, row) }
	for _, column := range c.incremented {
		w := &write{kind: increment, table: c.table, column: column, subject: subject(column), by: by}
		if s.tx != nil {
			w.rowLock = slices.Clip(s.tx.rowLocks)
		}
		writes = append(writes, w)
	}
	for _, column := range c.overwritten {
		r := s.lastRead(c.table, by, func(r *read) bool {
			hasRowToWrite := r.found || c.upsert
			mayBeSameRow := !r.where.equal.contradict(c.key)
			return hasRowToWrite && mayBeSameRow && r.reads(column)
		})
		if r == nil || !r.use(subject(column)) || c.conditional {
			continue
		}
		w := &write{kind: overwrite, table: c.table, column: column, subject: subject(column), by: by, read: r, state: maps.Clone(r.where.equal)}
		maps.DeleteFunc(w.state, func(column, _ string) bool { return !slices.Contains(c.overwritten, column) })
		if s.tx != nil && r.tx == s.tx {
			if s.tx.isolation >= Snapshot || r.locksRows() || slices.Contains(r.rowLocks, row) {
				continue
			}
			w.rowLock = r.rowLocks
		}
		writes = append(writes, w)
	}
	return writes
}

func (s *Session) inserts(c change, by Caller) []*write {
	r := s.lastRead(c.table, by, func(r *read) bool { return r.summarizes() && r.where.equal.within(c.inserted) })
	if r == nil {
		return nil
	}
	subject := fmt.Sprintf("the rows of %s%s are read, and then one is added,", c.table, r.where.equal.where())
	sameTx := s.tx != nil && r.tx == s.tx
	databaseProtects := sameTx && (s.tx.isolation == Serializable || r.locksRows())
	if !r.use(subject) || databaseProtects {
		return nil
	}
	w := &write{kind: insert, table: c.table, subject: subject, by: by, read: r}
	if sameTx {
		w.rowLock = r.rowLocks
	}
	return []*write{w}
}
