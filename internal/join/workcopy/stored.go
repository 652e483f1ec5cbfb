package workcopy

import (
	"errors"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// Stored is all finished work that an arbiter has, for a new generation: the record's own copy, and its rows.
type Stored struct {
	// IsOwn: the work is known to be of this environment, and has not come with a copy of another one's database.
	IsOwn bool

	record uint64
	own    Copy
	rows   []*Row
	grants []*GrantsPart
	damage error
}

// NewStored begins with what the record with that ID says.
func NewStored(record uint64, work Copy) *Stored { return &Stored{record: record, own: work} }

// Add takes a row, which is nil if it is missing. It ignores one that is another record's, or older than the record's own copy.
func (s *Stored) Add(data []byte, sign func([]byte) [][]byte) {
	row, err := OpenRow(data, sign)
	if row != nil && row.Grants != nil { // the record has their digest, so they need no MAC
		s.grants = append(s.grants, row.Grants)
	}
	if s.own.OtherMACs && errors.Is(err, errOtherMAC) {
		err = nil
	}
	switch {
	case err != nil && s.own.Apart != nil: // otherwise it may be left over from another cluster
		s.damage = err
	case err == nil && row.Record == s.record && row.Work.IsAfter(s.own.Term, s.own.Index):
		s.rows = append(s.rows, row)
	}
}

// Now is the cluster's time at its leader's last renewal, or 0.
func (s *Stored) Now() command.Time {
	if s.own.Apart == nil {
		return 0
	}
	return s.own.Apart.Now
}

// Beyond is Copy.Beyond for all of it, with the TTLs that were left at Now. With an error, some records are missing.
// It leaves out the leftovers in the rows.
func (s *Stored) Beyond(term, index uint64) ([]fsm.Record, error) {
	own, inRows, err := s.unexpired(term, index)
	return append(own, withoutSuperseded(inRows)...), err
}

func (s *Stored) unexpired(term, index uint64) (own, inRows []fsm.Record, err error) {
	own, err = s.own.Beyond(term, index)
	for _, row := range s.rows {
		records, failed := row.Work.Beyond(term, index)
		err = errors.Join(err, failed)
		for _, r := range records {
			if s.own.Apart != nil {
				r.Left -= command.Span(s.Now() - row.At)
			}
			if r.Left > 0 {
				inRows = append(inRows, r)
			}
		}
	}
	return own, inRows, errors.Join(err, s.damage)
}

// Remaining names all records, if the arbiter has had them all after a log's end. Any other record in that log has been
// removed since, or was never reported as stored. It returns nil if that is not certain.
func (s *Stored) Remaining(term, index uint64) map[string]bool {
	complete := Entry{s.own.Term, s.own.Index}
	for _, row := range s.rows {
		complete = later(complete, row.Complete)
	}
	if !s.IsOwn || s.own.LeftOut > 0 || !complete.isAfter(Entry{term, index}) {
		return nil
	}
	own, inRows, err := s.unexpired(0, 0) // a log may have released the record that supersedes another
	if err != nil {
		return nil
	}
	locks := map[string]bool{}
	for _, r := range append(own, inRows...) {
		locks[r.Lock] = true
	}
	return locks
}
