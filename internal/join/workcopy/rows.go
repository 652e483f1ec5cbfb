package workcopy

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// A binary log has a whole row twice for each write. So a row that is saved takes new records only up to
// smallRowBytes. Records that come together share a write, up to rowBytes.
const smallRowBytes, rowBytes = 1 << 10, 8 << 10

// Rows is what a leader knows of the numbered rows of a store. Each record is in one row, and stays there.
// So each write is complete by itself, and no row needs to be deleted: new records fill those that have emptied.
// Most records that end stay in the store for a while: see leftovers.go.
//
// The leader loads all rows, reconciles them with its table, and from then on puts the changes in.
type Rows struct {
	record uint64 // the ID of the arbiter's record
	sign   func([]byte) [][]byte

	rows  []*storedRow // by number
	rowOf map[string]*storedRow
	ofJob map[string][]string // the locks of each job's records
	// These take the new records. A job's are short-lived, so beside those of Once they would fill rows with leftovers.
	openForJobs, openForOnce *storedRow
	spare                    []*storedRow // were almost empty when they came here
	due                      []*storedRow
	// ended has the records to end when the others are saved, because a job releases a record once it has written the next.
	// It is true for those that must leave the store in any case.
	ended        map[string]bool
	lastEnded    []string // the locks that the last Put has ended
	now, sweptAt command.Time
	// unchecked has the rows that were written since Witnesses has yielded them, and last the latest of all.
	unchecked map[*storedRow]bool
	last      *storedRow
	complete  Entry // see Row
}

type storedRow struct {
	number  int
	version string
	written Copy // only its term and index
	records map[string]storedRecord
	grants  *GrantsPart
	bytes   int // without the leftovers
	isDue   bool
	isSpare bool
	// sweepAt is when the row is written only to drop its leftovers; 0 without any.
	sweepAt command.Time
}

// storedRecord has its end in place of the time that is left.
type storedRecord struct {
	fsm.Record
	end        command.Time
	isLeftover bool
}

// A Write is a compare-and-swap of one row.
type Write struct {
	Number  int
	Version string
	Data    []byte
	Records []fsm.Record // those in Data
}

// NewRows begins without any rows. sign is nil without a secret.
func NewRows(record uint64, sign func([]byte) [][]byte) *Rows {
	return &Rows{
		record: record, sign: sign, rowOf: map[string]*storedRow{}, ofJob: map[string][]string{},
		ended: map[string]bool{}, unchecked: map[*storedRow]bool{},
	}
}

// Load takes a row of the store. One that is unreadable, or belongs to another record, is overwritten.
func (s *Rows) Load(number int, version string, data []byte) {
	for len(s.rows) <= number {
		s.addRow()
	}
	into := s.rows[number]
	into.version = version
	row, err := OpenRow(data, s.sign)
	isAuthentic := err == nil
	var records []fsm.Record
	if row != nil {
		records, err = row.Work.Beyond(0, 0)
	}
	if err != nil || row.Record != s.record {
		s.markDue(into)
		return
	}
	into.written = Copy{Term: row.Work.Term, Index: row.Work.Index}
	s.complete = later(s.complete, row.Complete)
	if row.lacksMAC || row.Grants != nil { // a rotation will drop the old secret; the mark of those grants is gone
		s.markDue(into)
	}
	if s.last == nil || into.written.IsAfter(s.last.written.Term, s.last.written.Index) {
		delete(s.unchecked, s.last)
		s.unchecked[into], s.last = true, into
	}
	for _, r := range records {
		// A former leader's late write can repeat a record. The newer row keeps it.
		if other := s.rowOf[r.Lock]; other != nil && other.written.IsAfter(row.Work.Term, row.Work.Index) {
			s.markDue(into)
			continue
		}
		if !isAuthentic {
			r.Token = 0 // so the table's record replaces it, in its place
		}
		if other := s.rowOf[r.Lock]; other != nil {
			s.markDue(other)
		}
		s.insert(into, storedRecord{Record: r, end: row.At.Plus(r.Left)})
	}
}

// Reconcile makes the rows follow a whole table.
func (s *Rows) Reconcile(records []fsm.Record, now command.Time) {
	for lock := range s.rowOf {
		s.ended[lock] = false
	}
	s.Put(records, now)
}

// Put takes changes. A record without any time left has ended.
func (s *Rows) Put(records []fsm.Record, now command.Time) {
	s.now, s.lastEnded = now, nil
	for _, r := range records {
		row, next := s.rowOf[r.Lock], storedRecord{Record: r, end: now.Plus(r.Left)}
		delete(s.ended, r.Lock)
		switch {
		case r.Left <= 0:
			s.ended[r.Lock], s.lastEnded = false, append(s.lastEnded, r.Lock)
			continue
		case row == nil:
			row = s.rowWithRoom(r.Owner)
		case row.records[r.Lock].equals(&next):
			continue
		}
		s.insert(row, next)
		s.markDue(row)
	}
	s.removeEnded()
}

func (s *Rows) rowWithRoom(owner string) *storedRow {
	open := &s.openForOnce
	if input.IsJobOwner(owner) {
		open = &s.openForJobs
	}
	for *open == nil || !(*open).hasRoom() {
		if len(s.spare) == 0 {
			s.addRow()
		}
		last := len(s.spare) - 1
		*open, s.spare = s.spare[last], s.spare[:last]
		(*open).isSpare = false
	}
	return *open
}

func (r *storedRow) hasRoom() bool { return r.bytes < smallRowBytes || r.isDue && r.bytes < rowBytes }

func (s *Rows) addRow() *storedRow {
	row := &storedRow{number: len(s.rows), records: map[string]storedRecord{}}
	s.rows = append(s.rows, row)
	s.offer(row)
	return row
}

// offer lets new records use a row again if it is almost empty.
func (s *Rows) offer(row *storedRow) {
	if row.bytes < smallRowBytes/2 && !row.isSpare {
		row.isSpare, s.spare = true, append(s.spare, row)
	}
}

// insert replaces any record of the same lock.
func (s *Rows) insert(row *storedRow, r storedRecord) {
	s.remove(r.Lock)
	row.records[r.Lock], s.rowOf[r.Lock] = r, row
	row.bytes += r.size()
	if job := jobOf(&r.Record); job != "" {
		s.ofJob[job] = append(s.ofJob[job], r.Lock)
	}
}

func (s *Rows) remove(lock string) {
	row := s.rowOf[lock]
	if row == nil {
		return
	}
	r := row.records[lock]
	if !r.isLeftover {
		row.bytes -= r.size()
	}
	delete(row.records, lock)
	delete(s.rowOf, lock)
	if job := jobOf(&r.Record); len(s.ofJob[job]) > 1 {
		s.ofJob[job] = slices.DeleteFunc(s.ofJob[job], func(other string) bool { return other == lock })
	} else {
		delete(s.ofJob, job)
	}
}

func (r storedRecord) equals(o *storedRecord) bool {
	return r.Token == o.Token && r.end == o.end && r.isLeftover == o.isLeftover
}

// size estimates the record's JSON.
func (r storedRecord) size() int {
	size := 96 + len(r.Lock) + len(r.Owner)
	for _, p := range r.Metadata {
		size += 6 + len(p.Key) + len(p.Value)
	}
	return size
}

func (s *Rows) markDue(row *storedRow) {
	if !row.isDue {
		row.isDue, s.due = true, append(s.due, row)
	}
}

// Touch follows a Put with a removal that somebody waits for. No record that has ended there stays in the store.
// And at least one row is written, which then says up to which entry the rows are complete.
func (s *Rows) Touch() {
	for _, lock := range s.lastEnded {
		if _, waits := s.ended[lock]; waits {
			s.ended[lock] = true
		} else if row := s.rowOf[lock]; row != nil {
			s.markDue(row)
		}
	}
	if s.IsSaved() {
		s.markDue(s.rowWithRoom(""))
	}
}

// IsSaved reports whether the store has all changes.
func (s *Rows) IsSaved() bool { return len(s.due) == 0 }

// SaveOne writes a row that has changed, as of an entry of the log. swap returns the row's new version.
func (s *Rows) SaveOne(term, index uint64, now command.Time, swap func(Write) (string, error)) error {
	row, work := s.due[0], Copy{Term: term, Index: index}
	records := make([]fsm.Record, 0, len(row.records))
	for _, r := range row.records {
		if r.isLeftover {
			continue
		}
		records = append(records, r.Record)
		one := recordOf(&r.Record)
		one.Left = time.Duration(r.end - now)
		work.Records = append(work.Records, one)
	}
	slices.SortFunc(work.Records, func(a, b Record) int { return cmp.Compare(a.Token, b.Token) })
	complete := s.complete
	if isLastDue := len(s.due) == 1; isLastDue {
		complete = Entry{term, index}
	}
	sealed := (&Row{Record: s.record, At: now, Work: work, Complete: complete, Grants: row.grants}).Seal(s.sign)
	version, err := swap(Write{row.number, row.version, sealed, records})
	if err == nil {
		row.version, row.isDue, s.due, s.complete = version, false, s.due[1:], complete
		s.unchecked[row], s.last = true, row
		s.forgetLeftovers(row)
		s.removeEnded()
	}
	return err
}

// Witnesses yields the numbers of some rows, and the versions that they should have. Whatever a failover or a restore
// loses, it also loses the last write before it, which is one of these. Those that the caller leaves come next time.
func (s *Rows) Witnesses() iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		defer func() {
			if s.last != nil {
				s.unchecked[s.last] = true
			}
		}()
		for row := range s.unchecked {
			delete(s.unchecked, row)
			if !yield(row.number, row.version) {
				return
			}
		}
	}
}
