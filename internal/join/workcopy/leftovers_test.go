package workcopy

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

const second, month = command.Span(time.Second), command.Span(30 * 24 * time.Hour)

// service has a table, the rows of its leader, and their store. rows is nil while 069c91ee leads.
type service struct {
	store
	t     *testing.T
	table map[string]storedRecord
	rows  *Rows
	now   command.Time
	token int64

	changed    map[string]bool
	afterWrite func() (crashes bool)
}

func newService(t *testing.T) *service {
	s := &service{store: store{rows: map[int][]byte{}}, t: t, table: map[string]storedRecord{}, changed: map[string]bool{}, now: 1}
	s.elect()
	return s
}

func (s *service) record(lock string) fsm.Record {
	r, isHeld := s.table[lock]
	if !isHeld {
		return fsm.Record{Lock: lock}
	}
	r.Left = command.Span(r.end - s.now)
	return r.Record
}

func (s *service) recordsOf(locks []string) (records []fsm.Record) {
	for _, lock := range locks {
		records = append(records, s.record(lock))
	}
	return records
}

func (s *service) elect() {
	s.rows = s.load(nil)
	s.rows.Reconcile(s.recordsOf(slices.Sorted(maps.Keys(s.table))), s.now)
}

func (s *service) grant(r fsm.Record) {
	s.token++
	r.Token = s.token
	s.table[r.Lock], s.changed[r.Lock] = storedRecord{Record: r, end: s.now.Plus(r.Left)}, true
}

func (s *service) release(lock string) {
	delete(s.table, lock)
	s.changed[lock] = true
}

func (s *service) pass(d command.Span) {
	s.now = s.now.Plus(d)
	for lock, r := range s.table {
		if r.end <= s.now {
			s.release(lock)
		}
	}
}

func (s *service) deleteJob(job string) {
	for lock := range s.table {
		if jobrecord.JobOf(lock) == job {
			s.release(lock)
		}
	}
}

// run replaces a job's record.
func (s *service) run(job string, ttl command.Span) {
	s.deleteJob(job)
	r := jobrecord.Record{State: jobrecord.Done, Due: time.Unix(1e9+s.token, 0), Revision: s.token + 1, Schedule: strings.Repeat("*", 200), Error: strings.Repeat("e", 200)}
	s.grant(fsm.Record{Lock: jobrecord.NewLock(job), Owner: input.JobOwner, Left: ttl, Metadata: command.MetadataOf(r.Metadata())})
}

// flush reports whether all changes were saved before a crash.
func (s *service) flush(awaitsRemoval bool) bool {
	changed := s.recordsOf(slices.Sorted(maps.Keys(s.changed)))
	clear(s.changed)
	if s.index++; s.rows == nil {
		s.saveAsReleased()
		return true
	}
	if s.rows.Put(changed, s.now); awaitsRemoval {
		s.rows.Touch()
	}
	for s.rows.Sweep(); !s.rows.IsSaved(); {
		_ = s.rows.SaveOne(1, s.index, s.now, func(w Write) (string, error) {
			s.writes, s.bytes = s.writes+1, s.bytes+len(s.store.rows[w.Number])+len(w.Data)
			s.store.rows[w.Number] = w.Data
			return string(w.Data), nil
		})
		if s.afterWrite != nil && s.afterWrite() {
			return false
		}
	}
	return true
}

// saveAsReleased leaves the rows as 069c91ee does: each record stays in its row, none that has ended
// remains, and new ones fill the first rows that are half empty.
func (s *service) saveAsReleased() {
	unsaved := maps.Clone(s.table)
	contents := make([][]string, len(s.store.rows)+1)
	for number, data := range s.store.rows {
		for _, r := range s.open(data).Work.Records {
			if _, isHeld := unsaved[r.Lock]; isHeld {
				contents[number] = append(contents[number], r.Lock)
				delete(unsaved, r.Lock)
			}
		}
	}
	roomy := slices.IndexFunc(contents, func(locks []string) bool { return len(locks) < 20 })
	contents[roomy] = slices.AppendSeq(contents[roomy], maps.Keys(unsaved))
	for number, locks := range contents[:max(roomy+1, len(s.store.rows))] {
		work := Copy{Term: 1, Index: s.index}
		for _, r := range s.recordsOf(locks) {
			work.Records = append(work.Records, recordOf(&r))
		}
		s.store.rows[number] = (&Row{Record: 7, At: s.now, Work: work, Complete: Entry{1, s.index}}).Seal(nil)
	}
}

func (s *service) open(data []byte) *Row {
	var sealed struct{ Row Row }
	if err := json.Unmarshal(data, &sealed); err != nil {
		s.t.Fatal(err)
	}
	return &sealed.Row
}

func (s *service) stored() *Stored {
	stored := NewStored(7, Reference(1, s.now))
	stored.IsOwn = true
	for _, data := range s.store.rows {
		stored.Add(data, nil)
	}
	return stored
}

// counting returns the token that counts for each job and each lock of Once.
func counting(records []fsm.Record) map[string]int64 {
	tokens := map[string]int64{}
	for _, r := range records {
		name := r.Lock
		if job := jobOf(&r); job != "" {
			name = job
		}
		tokens[name] = max(tokens[name], r.Token)
	}
	return tokens
}

// foundByReleased is what counts after a takeover by 069c91ee, which knows no leftovers.
func (s *service) foundByReleased() map[string]int64 {
	var found []fsm.Record
	seen := map[string]bool{}
	for _, data := range s.store.rows {
		row := s.open(data)
		for _, r := range row.Work.Records {
			if seen[r.Lock] {
				s.t.Fatalf("%s is in two rows", r.Lock)
			}
			if seen[r.Lock] = true; row.At.Plus(command.Span(r.Left)) > s.now {
				found = append(found, fsm.Record{Lock: r.Lock, Owner: r.Owner, Token: r.Token})
			}
		}
	}
	return counting(found)
}

func (s *service) wantTakeoversToFindTheTable() map[string]int64 {
	s.t.Helper()
	want := counting(s.recordsOf(slices.Collect(maps.Keys(s.table))))
	found, err := s.stored().Beyond(0, 0)
	if err != nil || len(found) != len(s.table) || !maps.Equal(counting(found), want) {
		s.t.Fatalf("a takeover finds %d records with %v, want %d with %v: %v", len(found), counting(found), len(s.table), want, err)
	}
	if got := s.foundByReleased(); !maps.Equal(got, want) {
		s.t.Fatalf("a takeover by the released build finds %v, want %v", got, want)
	}
	return want
}

// change reports whether somebody waits for it as a removal.
func (s *service) change(dice *rand.Rand) bool {
	job, once := fmt.Sprint("job-", dice.IntN(8)), done(dice.IntN(40), 0, second*command.Span(1+dice.IntN(60)))
	switch n := dice.IntN(20); {
	case n == 0:
		s.deleteJob(job)
		return true
	case n == 1:
		s.release(once.Lock)
		return true
	case n == 2:
		s.run(job, 20*second) // the cluster's longest TTL was lowered
	case n < 10:
		s.run(job, month)
	default:
		s.grant(once)
	}
	return false
}

// Leaders of this build and of 069c91ee take turns, and some crash between two writes.
func TestSimulationOfRowsWithOldAndNewLeaders(t *testing.T) {
	dice, s := testsize.Rand(t), newService(t)
	var reported map[string]int64
	s.afterWrite = func() bool {
		for name, token := range s.foundByReleased() {
			if token < reported[name] && strings.HasPrefix(name, "job-") {
				t.Fatalf("a takeover would take %s back from token %d to %d", name, reported[name], token)
			}
		}
		return dice.IntN(20) == 0
	}
	for range testsize.Pick(300, 12_000) {
		s.pass(second * command.Span(dice.IntN(4)))
		awaitsRemoval := false
		for range 1 + dice.IntN(1+20*dice.IntN(2)) {
			awaitsRemoval = s.change(dice) || awaitsRemoval
		}
		for !s.flush(awaitsRemoval) {
			s.elect()
		}
		reported = s.wantTakeoversToFindTheTable()
		switch dice.IntN(30) {
		case 0:
			s.rows = nil
		case 1, 2, 3:
			s.elect()
		}
	}
	if len(s.store.rows) > 40 {
		t.Errorf("48 names have filled %d rows", len(s.store.rows))
	}
}

func TestSteadyWorkCostsOneSmallWriteForEachRecord(t *testing.T) {
	s := newService(t)
	for n := range 500 {
		s.run(fmt.Sprint("job-", n), month)
	}
	s.flush(false)
	s.writes, s.bytes = 0, 0
	const calls = 1000
	for n := range calls {
		s.pass(second / 10)
		s.flush(false)
		s.grant(done(n, 0, 10*second))
		s.flush(false)
		s.run("job-0", month)
		s.flush(false)
	}
	if s.writes != 2*calls || s.bytes/s.writes > 3000 || len(s.store.rows) > 80 {
		t.Errorf("%d writes have logged %d bytes each, in %d rows", s.writes, s.bytes/s.writes, len(s.store.rows))
	}
	if jobs := len(s.rows.ofJob); jobs != 500 || len(s.rows.rowOf) > 650 {
		t.Errorf("the leader knows %d jobs and %d records", jobs, len(s.rows.rowOf))
	}
}

func TestLeftoversCostANewLeaderNoWriteAndAreSweptLater(t *testing.T) {
	s := newService(t)
	for n := range 1000 {
		s.grant(done(n, 0, second))
	}
	s.run("job", month)
	s.flush(false)
	s.run("job", month)
	s.pass(second)
	s.flush(false)
	if s.elect(); !s.rows.IsSaved() {
		t.Error("the new leader must write before it saves work")
	}
	s.pass(sweepAfter)
	for range len(s.store.rows) {
		before := s.writes
		s.pass(sweepInterval)
		if s.flush(false); s.writes > before+1 {
			t.Fatalf("a sweep has made %d writes", s.writes-before)
		}
	}
	if left := s.load(nil).rowOf; len(left) != 1 {
		t.Errorf("the store still has %d records", len(left))
	}
}

func TestDeletedJobLeavesNothingInTheStore(t *testing.T) {
	s := newService(t)
	for n := range 30 {
		s.run(fmt.Sprint("job-", n), month)
	}
	s.flush(false)
	s.run("job-0", month)
	s.flush(false)
	s.deleteJob("job-0")
	s.flush(false)
	if s.wantTakeoversToFindTheTable(); s.rows.ofJob["job-0"] != nil {
		t.Error("the leader still knows the job")
	}
}

// A stale log may have a later record of that lock, which the rows have never had.
func TestAwaitedRemovalDropsALeftoverOfItsLock(t *testing.T) {
	s, r := newService(t), done(1, 0, second)
	for n := range 200 {
		s.grant(done(n, 0, month))
	}
	s.grant(r)
	s.flush(false)
	s.pass(second)
	if s.flush(false); s.stored().Remaining(0, 0)[r.Lock] {
		t.Error("an expired record remains")
	}
	s.grant(r)
	s.release(r.Lock)
	if s.flush(true); s.load(nil).rowOf[r.Lock] != nil {
		t.Error("the store still names the lock")
	}
}

func TestLaterRecordThatDoesNotCountSupersedesNothing(t *testing.T) {
	s := newService(t)
	s.run("job", month)
	first := jobrecord.Record{State: jobrecord.Done, Due: time.Unix(2e9, 0)} // of an instance that has found no record
	s.grant(fsm.Record{Lock: jobrecord.NewLock("job"), Owner: input.JobOwner, Left: month, Metadata: command.MetadataOf(first.Metadata())})
	s.flush(false)
	s.wantTakeoversToFindTheTable()
}

func TestGrantsTakeRowsThatHaveOnlyLeftovers(t *testing.T) {
	s := newService(t)
	s.grant(done(1, 0, second))
	s.flush(false)
	s.pass(second)
	s.flush(false)
	mark := s.rows.PutGrants(&Grants{Version: grantsVersion, Packed: deflate([]byte("grants"))})
	s.flush(false)
	if _, err := s.stored().SnapshotOf(mark); err != nil || len(s.store.rows) != 1 {
		t.Errorf("%d rows: %v", len(s.store.rows), err)
	}
}
