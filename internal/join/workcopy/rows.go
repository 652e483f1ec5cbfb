package workcopy

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// rowBytes is the size at which a row takes no more records. It bounds what one change costs.
const rowBytes = 8 << 10

// Rows is what a leader knows of the numbered rows of a store. Each record is in one row, and stays there.
// So each write is complete by itself, and no row needs to be deleted: new records fill those that have emptied.
//
// The leader loads all rows, reconciles them with its table, and from then on puts the changes in.
type Rows struct {
	record uint64 // the ID of the arbiter's record
	sign   func([]byte) [][]byte

	rows  []*storedRow // by number
	rowOf map[string]*storedRow
	open  *storedRow // takes the new records
	due   []*storedRow
	// ended has the records to remove when the others are saved, because a job releases a record once it has written the next.
	ended map[string]*storedRow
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
	bytes   int
	isDue   bool
}

// storedRecord has its end in place of the time that is left.
type storedRecord struct {
	fsm.Record
	end command.Time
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
	return &Rows{record: record, sign: sign, rowOf: map[string]*storedRow{}, ended: map[string]*storedRow{}, unchecked: map[*storedRow]bool{}}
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
		s.remove(r.Lock)
		s.insert(into, storedRecord{r, row.At.Plus(r.Left)})
	}
}

// Reconcile makes the rows follow a whole table.
func (s *Rows) Reconcile(records []fsm.Record, now command.Time) {
	s.ended = maps.Clone(s.rowOf)
	s.Put(records, now)
}

// Put takes changes. A record without any time left has ended.
func (s *Rows) Put(records []fsm.Record, now command.Time) {
	for _, r := range records {
		row, next := s.rowOf[r.Lock], storedRecord{r, now.Plus(r.Left)}
		delete(s.ended, r.Lock)
		switch {
		case r.Left <= 0:
			s.ended[r.Lock] = row
			continue
		case row == nil:
			row = s.rowWithRoom()
		case row.records[r.Lock].Token == r.Token && row.records[r.Lock].end == next.end:
			continue
		}
		s.remove(r.Lock)
		s.insert(row, next)
		s.markDue(row)
	}
	s.removeEnded()
}

func (s *Rows) removeEnded() {
	if s.IsSaved() && len(s.ended) > 0 {
		for lock := range s.ended {
			s.remove(lock)
		}
		s.ended = map[string]*storedRow{}
	}
}

// rowWithRoom begins only with a row that is half empty, so that a batch of new records takes few writes.
func (s *Rows) rowWithRoom() *storedRow {
	if s.open != nil && s.open.bytes < rowBytes {
		return s.open
	}
	if i := slices.IndexFunc(s.rows, func(r *storedRow) bool { return r.bytes < rowBytes/2 }); i >= 0 {
		s.open = s.rows[i]
	} else {
		s.open = s.addRow()
	}
	return s.open
}

func (s *Rows) addRow() *storedRow {
	s.rows = append(s.rows, &storedRow{number: len(s.rows), records: map[string]storedRecord{}})
	return s.rows[len(s.rows)-1]
}

func (s *Rows) insert(row *storedRow, r storedRecord) {
	row.records[r.Lock], s.rowOf[r.Lock] = r, row
	row.bytes += r.size()
}

func (s *Rows) remove(lock string) {
	if row := s.rowOf[lock]; row != nil {
		row.bytes -= row.records[lock].size()
		delete(row.records, lock)
		delete(s.rowOf, lock)
		s.markDue(row)
	}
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

// Touch makes sure that a row is written, which then says up to which entry the rows are complete.
func (s *Rows) Touch() {
	if s.IsSaved() {
		s.markDue(s.rowWithRoom())
	}
}

// IsSaved reports whether the store has all changes.
func (s *Rows) IsSaved() bool { return len(s.due) == 0 }

// SaveOne writes a row that has changed, as of an entry of the log. swap returns the row's new version.
func (s *Rows) SaveOne(term, index uint64, now command.Time, swap func(Write) (string, error)) error {
	row, work := s.due[0], Copy{Term: term, Index: index}
	records := make([]fsm.Record, 0, len(row.records))
	for _, r := range row.records {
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
