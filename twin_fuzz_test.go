package raftlock

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// bytesSource is randomness that bytes decide: two of them each draw, by its
// upper bits, which are those that show. The lower ones go on when no bytes are
// left, or what draws again until it likes a number would do so for ever.
type bytesSource struct {
	rest  []byte
	count uint64
}

func (s *bytesSource) Uint64() uint64 {
	s.count++
	drawn := s.count * 0x9e3779b97f4a7c15 >> 16
	for i := range min(2, len(s.rest)) {
		drawn |= uint64(s.rest[i]) << (56 - 8*i)
	}
	s.rest = s.rest[min(2, len(s.rest)):]
	return drawn
}

// FuzzTwin: whatever sequence of entries the bytes make, the table and its twin
// agree on every result and event, on what reads and listings say, and on what
// ends next; tables that were restored on the way from a clone, or from the bytes
// of a snapshot, go on as the one that was not, to the last bit of the hash.
func FuzzTwin(f *testing.F) {
	for seed := range uint64(6) {
		rng := rand.New(rand.NewPCG(seed, 4))
		b := make([]byte, 1200)
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		source := &bytesSource{rest: b[:min(len(b), 6000)]}
		m := drawLogs(rand.New(source))
		r := restored{t: t, twin: newTwin(), through: newTable(), again: newTable()}
		for len(source.rest) > 0 && len(m.log) < 150 {
			m.add(m.entry())
			if way := m.rng.IntN(8); way < 2 {
				r.restore(way == 0)
			}
			if d := r.apply(&m.log[len(m.log)-1]); d != "" {
				t.Fatalf("entry %d: %s\n%s", len(m.log)-1, d, logText(m.log))
			}
		}
	})
}

// restored is a twin, a table that runs through, and one that is made anew.
type restored struct {
	t              *testing.T
	twin           *twin
	through, again *table
}

func (r *restored) restore(fromBytes bool) {
	if !fromBytes {
		r.again = restore(r.again.clone())
		return
	}
	raw := snapshotBytes(r.t, snapshotOf(r.again))
	_, table, err := loadSnapshot(strings.NewReader(string(raw)))
	if err != nil {
		r.t.Fatalf("load a snapshot just taken: %v", err)
	}
	r.again = table
}

// apply applies an entry to all three and tells where they first differ.
func (r *restored) apply(e *command.Entry) string {
	want := r.twin.apply(e)
	was := recordLog(r.through, []command.Entry{*e})[0]
	if d := outcomeDiff(want, was.out); d != "" {
		return d
	}
	if d := stateDiff(r.twin, r.through, e, true); d != "" {
		return d
	}
	if d := recordedDiff(was, recordLog(r.again, []command.Entry{*e})[0]); d != "" {
		return "restored: " + d
	}
	if err := check(r.through); err != nil {
		return err.Error()
	}
	return r.listings()
}

// listings compares what listings say: page by page, and with filters.
func (r *restored) listings() string {
	for _, filter := range []fsm.Filter{
		{}, {OnlyHeld: true}, {OnlyContested: true}, {Owner: "A"}, {Owner: "*B"}, {ID: "?"}, {ID: "b*"},
		{Before: r.twin.time.Plus(5 * twinSecond), HasBefore: true}, {After: r.twin.time.Plus(twinSecond), HasAfter: true},
	} {
		want := r.twin.list(filter)
		for _, table := range []*table{r.through, r.again} {
			got, view := []fsm.Listed(nil), table.clone()
			for q := (fsm.Query{Filter: filter, Limit: 2, Waiters: true}); ; {
				page := view.List(&q)
				if page.Total != len(want) {
					return fmt.Sprintf("listing with %+v: %d in all, the twin has %d", filter, page.Total, len(want))
				}
				got = append(got, page.Locks...)
				if !page.More {
					break
				}
				q.StartAfter = got[len(got)-1].ID
			}
			if len(got) != len(want) || len(got) > 0 && !reflect.DeepEqual(want, got) {
				return fmt.Sprintf("listing with %+v:\n twin  %+v\n table %+v", filter, want, got)
			}
		}
	}
	return ""
}

// list is all that meets a filter, by id. A pattern is a name with one wildcard
// at an end, or nothing.
func (m *twin) list(f fsm.Filter) (all []fsm.Listed) {
	meets := func(v command.Lock) bool {
		held := v.Owner != ""
		switch {
		case f.OnlyHeld && !held, f.OnlyContested && v.Waiters == 0:
		case f.HasBefore && (!held || v.End > f.Before), f.HasAfter && (!held || v.End < f.After):
		case f.Owner == "A" && v.Owner != "A", f.Owner == "*B" && !strings.HasSuffix(v.Owner, "B"):
		case f.ID == "?" && len(v.ID) != 1, f.ID == "b*" && !strings.HasPrefix(v.ID, "b"):
		default:
			return true
		}
		return false
	}
	for _, l := range m.locks {
		if meets(m.read(l.id, 0)) || l.find(func(g *twinGrant) bool { return meets(m.read(l.id, g.version)) }) != nil {
			all = append(all, m.describe(l))
		}
	}
	slices.SortFunc(all, func(a, b fsm.Listed) int { return strings.Compare(a.ID, b.ID) })
	return all
}
