package replica

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/snapshot"
)

const mib = 1 << 20

var followsTable = Compaction{MinLog: LogSize{4 * mib, 64 * mib}, KeepLog: LogSize{4 * mib, 64 * mib}}

// grow applies entries of 1 MiB, each with its count as its index, until stop says so.
func grow(p *compactionPolicy, stop func() bool) (entries uint64) {
	for ; !stop(); entries++ {
		p.note(p.total/mib+1, mib-entryOverhead)
	}
	return entries
}

func TestCompactionPolicy(t *testing.T) {
	h := newCompactionPolicy(Compaction{MinLog: FixedLog(10_000), KeepLog: FixedLog(4_000)})
	const entry = 1000 - entryOverhead
	for i := range 9 {
		h.note(uint64(i+2), entry)
	}
	if h.due() {
		t.Error("due too early")
	}
	h.note(11, entry)
	if !h.due() {
		t.Fatal("not due")
	}
	if cut := h.cut(h.total, nil); cut != 7 {
		t.Errorf("the log is cut at %d, which keeps %d entries; want 4", cut, 11-cut)
	}
	h.since, h.size = h.total, 5000
	for i := range 19 {
		h.note(uint64(i+12), entry)
	}
	if h.due() {
		t.Error("due before four times the last snapshot")
	}
	h.note(31, entry)
	if !h.due() {
		t.Error("not due after four times the last snapshot")
	}
	if cut := h.cut(15_000, nil); cut != 12 {
		t.Errorf("a snapshot of earlier cuts at %d, want 12", cut)
	}
	h.restart(100)
	if h.due() || h.cut(h.total, nil) != 0 {
		t.Error("something is left from before the leader's snapshot")
	}
}

func TestLogFollowsTableAndRate(t *testing.T) {
	for _, c := range []struct {
		what       string
		config     Compaction
		size, rate uint64
		due, kept  uint64 // MiB
	}{
		{"a small table", followsTable, 1000, 1000, 4, 4},
		{"a medium table", followsTable, mib, 0, 16, 16},
		{"a large table", followsTable, 8 * mib, 0, 64, 64},
		{"a very large table", followsTable, 100 * mib, 0, 400, 64},
		{"a high rate", followsTable, 1000, 10 * mib, 10, 10},
		{"a very high rate", followsTable, 1000, 100 * mib, 64, 64},
		{"large settings", Compaction{FixedLog(100 * mib), FixedLog(80 * mib)}, 1000, 0, 100, 80},
		{"small settings", Compaction{FixedLog(5 * mib), FixedLog(2 * mib)}, mib, 10 * mib, 5, 2},
	} {
		p := newCompactionPolicy(c.config)
		p.size, p.rate = c.size, c.rate
		if got := grow(&p, p.due); got != c.due {
			t.Errorf("%s: a snapshot is due after %d MiB, want %d", c.what, got, c.due)
		}
		grow(&p, func() bool { return p.total >= 500*mib })
		if got := 500 - p.cut(p.total, nil); got < c.kept || got > c.kept+c.kept/cutMarks {
			t.Errorf("%s: %d MiB are kept, want %d", c.what, got, c.kept)
		}
	}
}

func TestRateOfTheLogIsThatOfTheLastPeriod(t *testing.T) {
	const period = rateTimeouts * testElectionTicks * testTick
	l := newHarness(t, 3)
	n := l.leader()
	p := &n.r.snapshots.policy
	p.Compaction, p.pause = followsTable, 1<<20
	p.note(n.r.applied, 10*mib)
	if l.pass(period); p.kept()/mib != 10 {
		t.Errorf("%d bytes are kept after a period with 10 MiB", p.kept())
	}
	if l.pass(period); p.kept() != 4*mib {
		t.Errorf("%d bytes are kept after a quiet period", p.kept())
	}
}

func TestFillingDiskMakesASnapshotDueEarlier(t *testing.T) {
	for _, c := range []struct {
		what      string
		size, due uint64
		free      int64
	}{
		{"unknown room", 0, 64, -1},
		{"much room", 0, 64, 1000 * mib},
		{"little room", 0, 10, 30 * mib},
		{"little room beside the next snapshot", 12 * mib, 6, 30 * mib},
		{"no room", 0, 1, 0},
		{"no room for a large table", 100 * mib, 25, 0},
	} {
		p := newCompactionPolicy(testCompaction)
		p.size, p.free = c.size, c.free
		if got := grow(&p, p.due); got != c.due {
			t.Errorf("%s: a snapshot is due after %d MiB, want %d", c.what, got, c.due)
		}
	}
}

func TestLogIsKeptForAFollowerThatIsALittleBehind(t *testing.T) {
	for _, c := range []struct {
		what      string
		config    Compaction
		last, cut uint64
	}{
		{"it keeps up", followsTable, 99, 96},
		{"it is a little behind", followsTable, 84, 84},
		{"it is far behind", followsTable, 83, 96},
		{"the size is set", Compaction{KeepLog: FixedLog(4 * mib)}, 90, 96},
	} {
		p := newCompactionPolicy(c.config)
		grow(&p, func() bool { return p.total >= 100*mib })
		for range 2 { // the first cut must leave the marks for the second
			if got := p.cut(p.total, []uint64{100, c.last}); got != c.cut {
				t.Errorf("%s: the log is cut at %d, want %d", c.what, got, c.cut)
			}
		}
	}
}

// A member that is down must not make the leader's memory grow.
func TestLogIsKeptOnlyForAFollowerThatAnswers(t *testing.T) {
	l := newHarness(t, 3)
	n, far := l.nodes[0], l.nodes[1]
	l.elect(n)
	p := &n.r.snapshots.policy
	far.cut = true
	lacks := n.r.applied + 1
	begun := p.total
	for range 20 {
		l.acquire(n, "kept", "me", time.Hour)
	}
	p.KeepLog, p.marks = LogSize{(p.total - begun) / 2, mib}, []cutMark{{lacks - 1, begun}, {lacks + 5, begun + 1}}
	isCut := func() bool {
		p.rate = 0
		n.r.SnapshotTaken(&TakenSnapshot{Header: snapshot.Header{Index: n.r.applied}, total: p.total})
		return n.r.log.lacks(lacks)
	}
	if isCut() {
		t.Error("the log is cut under a follower that has just answered")
	}
	if l.pass(2 * testElectionTicks * testTick); !isCut() {
		t.Error("the log is kept for a silent follower")
	}
}
