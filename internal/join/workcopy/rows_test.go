package workcopy

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// store has rows by number, and counts what is written to it.
type store struct {
	rows          map[int][]byte
	index         uint64
	writes, bytes int
}

func (s *store) save(t *testing.T, rows *Rows) {
	for s.index++; !rows.IsSaved(); {
		_ = rows.SaveOne(1, s.index, 0, func(w Write) (string, error) {
			if w.Version != string(s.rows[w.Number]) {
				t.Fatalf("row %d has another version", w.Number)
			}
			s.rows[w.Number], s.writes, s.bytes = w.Data, s.writes+1, s.bytes+len(w.Data)
			return string(w.Data), nil
		})
	}
}

func (s *store) load(sign func([]byte) [][]byte) *Rows {
	rows := NewRows(7, sign)
	for number, data := range s.rows {
		rows.Load(number, string(data), data)
	}
	return rows
}

func (s *store) records(t *testing.T, sign func([]byte) [][]byte) map[string]int64 {
	stored, tokens := NewStored(7, Reference(1, 0)), map[string]int64{}
	for _, data := range s.rows {
		stored.Add(data, sign)
	}
	records, err := stored.Beyond(0, 0)
	for _, r := range records {
		tokens[r.Lock] = r.Token
	}
	if err != nil || len(tokens) != len(records) {
		t.Fatalf("%d records have %d names: %v", len(records), len(tokens), err)
	}
	return tokens
}

func done(n int, token int64, left command.Span) fsm.Record {
	return fsm.Record{Lock: fmt.Sprint("invoice/", n, ":done"), Owner: "web", Token: token, Left: left}
}

func TestRowsFollowTheTableAndAreReused(t *testing.T) {
	dice, s, table := testsize.Rand(t), &store{rows: map[int][]byte{}}, map[string]fsm.Record{}
	rows := s.load(nil)
	for token := range int64(5000) {
		r := done(dice.IntN(500), token, command.Span(dice.IntN(2)))
		if table[r.Lock] = r; r.Left == 0 {
			delete(table, r.Lock)
		}
		if rows.Put([]fsm.Record{r}, 0); token%500 == 0 { // a new leader finds rows that lack changes
			rows = s.load(nil)
			rows.Reconcile(slices.Collect(maps.Values(table)), 0)
		}
		if token%50 != 0 {
			continue
		}
		s.save(t, rows)
		if !maps.EqualFunc(s.records(t, nil), table, func(token int64, r fsm.Record) bool { return token == r.Token }) || len(s.rows) > 40 {
			t.Fatalf("after %d changes, %d rows differ from the table", token, len(s.rows))
		}
	}
}

func TestOneMoreRecordCostsOneSmallWrite(t *testing.T) {
	s := &store{rows: map[int][]byte{}}
	rows := s.load(nil)
	for n := range 20_000 {
		rows.Put([]fsm.Record{done(n, int64(n), 1)}, 0)
	}
	s.save(t, rows)
	s.writes, s.bytes = 0, 0
	rows.Put([]fsm.Record{done(-1, 20_000, 1), done(5, 5, 1)}, 0)
	if s.save(t, rows); s.writes != 1 || s.bytes > rowBytes {
		t.Errorf("%d writes of %d bytes", s.writes, s.bytes)
	}
}

func TestRowsFollowTheRotationOfASecret(t *testing.T) {
	s, records := &store{rows: map[int][]byte{}}, []fsm.Record{done(1, 1, 1)}
	both := func(text []byte) [][]byte { return append(signer("old")(text), signer("new")(text)...) }
	for _, sign := range []func([]byte) [][]byte{signer("old"), both} {
		rows := s.load(sign)
		rows.Reconcile(records, 0)
		s.save(t, rows)
	}
	if len(s.records(t, signer("new"))) != 1 {
		t.Error("the new secret does not open the row")
	}
}

func TestRowsWithOtherMACsCountOnlyIfTheRecordSaysSo(t *testing.T) {
	for _, announced := range []bool{false, true} {
		stored := NewStored(sampleRow().Record, Copy{Apart: new(Apart), OtherMACs: announced})
		stored.Add(sampleRow().Seal(signer("old")), signer("new"))
		if records, err := stored.Beyond(0, 0); (len(records) == 2) != announced || (err == nil) != announced {
			t.Errorf("announced: %v; %v, %v", announced, records, err)
		}
	}
}

func TestRowsOfAnotherRecordAreIgnored(t *testing.T) {
	stored := NewStored(7, Reference(1, 0))
	stored.Add(sampleRow().Seal(nil), nil)
	if records, err := stored.Beyond(0, 0); records != nil || err != nil {
		t.Errorf("%v, %v", records, err)
	}
}

func TestRecordStaysUntilItsSuccessorIsSaved(t *testing.T) {
	s := &store{rows: map[int][]byte{}}
	rows := s.load(nil)
	for n := range 100 {
		rows.Put([]fsm.Record{done(n, int64(n), 1)}, 0)
	}
	s.save(t, rows)
	rows.Put([]fsm.Record{done(0, 0, 0), done(100, 100, 1)}, 0)
	_ = rows.SaveOne(1, 9, 0, func(w Write) (string, error) { s.rows[w.Number] = w.Data; return string(w.Data), nil })
	if stored := len(s.records(t, nil)); stored != 101 {
		t.Errorf("after the first write, the store has %d records", stored)
	}
	if s.save(t, rows); len(s.records(t, nil)) != 100 {
		t.Error("the ended record has stayed")
	}
}
