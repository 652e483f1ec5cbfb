package replica

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// A snapshot that does not name the newest member would loop for ever on it.
func TestSnapshotOlderThanTheMembersIsNotSent(t *testing.T) {
	log := &logStore{MemoryStorage: testLog([]uint64{1})}
	wanted := func(when string) {
		t.Helper()
		if _, err := log.Snapshot(); !errors.Is(err, raft.ErrSnapshotTemporarilyUnavailable) || !log.wanted {
			t.Errorf("%s: %v", when, err)
		}
		log.wanted = false
	}
	wanted("the first state, which has no file")
	if err := log.Append(entriesOf(1, 2, 20)); err != nil {
		t.Fatal(err)
	}
	if _, err := log.CreateSnapshot(10, &raftpb.ConfState{Voters: []uint64{1}}, nil); err != nil {
		t.Fatal(err)
	}
	log.floor = 11
	wanted("a member was added since")
	log.floor = 10
	if snap, err := log.Snapshot(); err != nil || snap.GetMetadata().GetIndex() != 10 || log.wanted {
		t.Errorf("snapshot: %v, %v", snap, err)
	}
}

// What a snapshot stands for is not answered as if it had been refused.
func TestCallsThatASnapshotPassesOver(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	n.cut = true
	c := l.submit(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1, TTL: 1e9})
	l.settle()
	later := l.submit(n, command.Command{Kind: command.Acquire, Lock: "b", Client: "me", Attempt: 1, TTL: 1e9})
	l.settle()
	if len(n.r.proposals.flight) == 0 {
		t.Fatal("nothing is in flight")
	}
	n.r.dispatch(n.r.proposals.skipTo(n.r.proposals.flight[0].index))
	if rep := waitFor(c); rep.Failure == nil || rep.Failure.Outcome != failure.OutcomeUnknown {
		t.Errorf("the call ended with %+v", rep.Failure)
	}
	if later.stage == stageAnswered {
		t.Error("a call behind the snapshot was answered too")
	}
}

// A leader that has fallen silent does not send a snapshot either; raft must not
// wait for its end, or the peer never gets one.
func TestSilentLeaderSendsNoSnapshot(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	far := l.nodes[0]
	if far == n {
		far = l.nodes[1]
	}
	far.cut = true
	n.r.Begin(l.now)
	n.r.OutboundDown(far.id, Cargo{Raft: true})
	for range 50 {
		l.acquire(n, "kept", "me", time.Hour)
	}
	l.pass(3 * testElection)
	if _, err := n.log.CreateSnapshot(n.r.applied, n.r.conf, nil); err != nil {
		t.Fatal(err)
	}
	if err := n.log.Compact(n.r.applied); err != nil {
		t.Fatal(err)
	}
	for _, other := range l.nodes {
		other.refuses = raftpb.MsgTimeoutNow // nobody takes the leadership
	}
	n.diskHung = true
	l.submit(n, command.Command{Kind: command.Acquire, Lock: "lost", Client: "me", Attempt: 1, TTL: command.Span(time.Hour)})
	l.settle()
	for !n.r.disk.silenced {
		l.pass(testTick)
	}
	n.inbox = append(n.inbox, &raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: new(far.id), To: new(n.id), Term: new(n.r.term)})
	l.turn(n, 0)
	if len(n.r.snapshots.sending) > 0 {
		t.Error("it sends a snapshot")
	}
	n.r.raw.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id == far.id && pr.State == tracker.StateSnapshot {
			t.Error("raft waits for the end of a snapshot that nobody sends")
		}
	})
}

// A snapshot that raft wants is taken once, and again only if it asks again.
func TestSnapshotThatIsWantedIsTakenOnce(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	l.acquire(n, "kept", "me", time.Hour)
	take := func() *TakenSnapshot {
		n.r.startSnapshot()
		s := n.r.out.Snapshot
		n.r.out.Snapshot = nil
		return s
	}
	if take() != nil {
		t.Fatal("one is taken that nobody wants")
	}
	n.r.log.wanted = true
	s := take()
	if s == nil {
		t.Fatal("none is taken")
	}
	_, _ = n.r.log.Snapshot() // raft asks with every answer to a heartbeat while it is written
	if take() != nil {
		t.Error("two are taken at a time")
	}
	if _, err := n.log.CreateSnapshot(s.Header.Index, n.r.conf, nil); err != nil {
		t.Fatal(err)
	}
	l.acquire(n, "other", "me", time.Hour)
	n.r.SnapshotTaken(s)
	if take() != nil {
		t.Error("another one is taken at once")
	}
	n.r.log.corrupt = s.Header.Index
	if _, err := n.r.log.Snapshot(); err == nil {
		t.Error("raft is given a snapshot that does not read back")
	}
	if take() == nil {
		t.Error("it is not replaced")
	}
}

// The peer that needs the snapshot may be needed for the majority. Then no further entry
// is applied before it has one.
func TestUnreadableSnapshotIsReplacedWithoutAMajority(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	l.acquire(n, "kept", "me", time.Hour)
	n.cut = true
	if _, err := n.log.CreateSnapshot(n.r.applied, n.r.conf, nil); err != nil {
		t.Fatal(err)
	}
	peer := n.id%3 + 1
	for range 2 {
		snap, err := n.r.log.Snapshot()
		if err != nil {
			t.Fatalf("raft is given no snapshot: %v", err)
		}
		n.r.snapshots.send(&raftpb.Message{To: &peer, Snapshot: snap})
		n.r.SnapshotSent(peer, ErrCorruptSnapshot)
		if _, err := n.r.log.Snapshot(); err == nil {
			t.Fatal("raft is given a snapshot that does not read back")
		}
		n.r.startSnapshot()
		again := n.r.out.Snapshot
		if again == nil {
			t.Fatal("it is not replaced")
		}
		n.r.out.Snapshot = nil
		n.r.SnapshotTaken(again)
	}
}

// What a peer that is being sent a snapshot needs behind it stays in the log, and
// what a snapshot of the leader's stands for is the time from which one goes on.
func TestSnapshotsAndWhatGoesOnBehindThem(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.r.snapshots.policy.KeepLog = FixedLog(1)
	for range 20 {
		l.acquire(n, "kept", "me", time.Hour)
	}
	taken := func() *TakenSnapshot {
		return &TakenSnapshot{Header: snapshot.Header{Index: n.r.applied}, total: n.r.snapshots.policy.total}
	}
	n.r.snapshots.sending[l.nodes[1].id] = transfer{index: 5, total: n.r.snapshots.policy.total}
	if cut := n.r.snapshots.taken(taken(), nil); cut != 5 {
		t.Errorf("the log is cut at %d, a peer is on its way to 5", cut)
	}
	clear(n.r.snapshots.sending)
	l.acquire(n, "kept", "me", time.Hour)
	if cut := n.r.snapshots.taken(taken(), nil); cut <= 5 || cut > n.r.applied {
		t.Errorf("the log is cut at %d of %d when nobody is on the way", cut, n.r.applied)
	}

	state := NewTable()
	state.ApplyEach(&command.Entry{Stamp: n.r.table.Now().Plus(command.Span(time.Hour))}, nil)
	header := snapshot.Header{Index: n.r.applied + 5, Term: n.r.term, Members: *n.r.roster}
	n.r.restore(&fsm.Loaded{Header: &header, Table: state})
	if n.r.clock.anchor.stamp != state.Now() || n.r.clock.anchor.at != n.r.clock.counted {
		t.Errorf("the anchor is %+v, the snapshot is of %v", n.r.clock.anchor, state.Now())
	}
}

// A peer that takes a snapshot too slowly to catch up ever does not have the leader keep
// all of its log in memory meanwhile.
func TestSlowTransferHoldsSomeOfTheLog(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.r.snapshots.policy.KeepLog = FixedLog(64)
	index := n.r.applied
	n.r.snapshots.send(&raftpb.Message{To: new(l.nodes[1].id), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(index)}}})
	cut := func(calls int) uint64 {
		for range calls {
			l.acquire(n, "kept", "me", time.Hour)
		}
		return n.r.snapshots.taken(&TakenSnapshot{Header: snapshot.Header{Index: n.r.applied}, total: n.r.snapshots.policy.total}, nil)
	}
	if got := cut(4); got > index {
		t.Errorf("the log is cut at %d soon after a snapshot of %d was sent", got, index)
	}
	if got := cut(60); got <= index {
		t.Errorf("the log is kept from %d to %d", got, n.r.applied)
	}
}

// A member counts from the entries behind a snapshot when it applies them. They may be as
// old as the transfer, so it is told the time afterwards.
func TestRule7MemberThatGotASnapshotCatchesUpWithTime(t *testing.T) {
	l := newHarness(t, 3)
	n, far := l.nodes[0], l.nodes[1]
	l.elect(n)
	far.cut = true
	l.acquire(n, "a", "me", 30*time.Second)
	taken, err := n.r.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	_, err = n.log.CreateSnapshot(n.r.applied, n.r.conf, nil)
	if err := errors.Join(err, n.log.Compact(n.r.applied), taken.view.WriteSnapshot(&file, taken.Header)); err != nil {
		t.Fatal(err)
	}
	far.cut = false
	l.pass(20 * time.Second)
	if _, sends := n.r.snapshots.sending[far.id]; !sends {
		t.Fatal("no snapshot is on its way")
	}

	state := &fsm.Loaded{Table: NewTable()}
	if state.Header, err = state.Table.Restore(&file); err != nil {
		t.Fatal(err)
	}
	far.r.OfferSnapshot(&raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: &n.id, To: &far.id, Term: new(n.r.term),
		Snapshot: &raftpb.Snapshot{Metadata: state.Header.Meta()},
	}, state)
	n.r.SnapshotSent(far.id, nil)
	n.r.ReportSnapshot(far.id, nil)
	l.pass(time.Second)

	n.cut = true
	l.elect(far)
	lived := 21*time.Second + l.freedAfter("a", time.Minute)
	requireBetween(t, "lived", lived, 30*time.Second-slack, 30*time.Second+slack+testElection)
}

// A transfer can fill a slow link, so that no leader lasts until its end. A member that dropped
// the snapshot then would get it again and again.
func TestSnapshotOfAnEarlierTermIsInstalledWithoutALeader(t *testing.T) {
	l := newHarness(t, 3)
	sender, next, far := l.nodes[0], l.nodes[1], l.nodes[2]
	offer, state := missedGrant(t, l, sender, far)

	term := sender.r.term + 1
	if err := far.r.Step(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &next.id, To: &far.id, Term: &term}); err != nil {
		t.Fatal(err)
	}
	l.pass(3 * testElection) // it gives up that leader
	far.r.OfferSnapshot(offer, state)
	l.turn(far, 0)
	l.settle()
	if far.owner("a") != "me" {
		t.Error("the snapshot is not installed")
	}
	if far.r.lead != 0 || far.r.term != term {
		t.Errorf("the member follows %d in term %d, want nobody in term %d", far.r.lead, far.r.term, term)
	}
}

// The transfer of a deposed leader goes on. Its receiver may have caught up, and campaign.
func TestSnapshotOfAnEarlierTermDoesNotEndAnElection(t *testing.T) {
	l := newHarness(t, 3)
	sender, next, far := l.nodes[0], l.nodes[1], l.nodes[2]
	offer, state := needlessOffer(t, l, sender, next, far)

	far.diskHung = true
	next.r.raw.TransferLeader(far.id)
	l.settle()
	if far.r.role != raft.StateCandidate {
		t.Fatalf("the successor is in %v", far.r.role)
	}
	far.r.OfferSnapshot(offer, state)
	far.diskHung = false
	l.settle()
	if !far.r.leads() {
		t.Error("the successor has given up its election")
	}
}

// A candidate has all committed entries, but may not know that they are committed.
func TestSnapshotBeyondTheCommitIndexDoesNotEndAnElection(t *testing.T) {
	l := newHarness(t, 3)
	sender, far := l.nodes[0], l.nodes[2]
	l.elect(sender)
	l.acquire(sender, "b", "me", time.Hour)
	offer, state := offerOf(t, sender, far)

	if err := far.r.Step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &sender.id, To: &far.id, Term: offer.Term}); err != nil {
		t.Fatal(err)
	}
	l.turn(far, 0)
	if far.r.role != raft.StateCandidate || far.r.commit >= state.Header.Index {
		t.Fatalf("the successor is in %v, and knows that %d of %d are committed", far.r.role, far.r.commit, state.Header.Index)
	}
	far.r.OfferSnapshot(offer, state)
	l.settle()
	if !far.r.leads() {
		t.Error("the successor has given up its election")
	}
}

// An election begins with pre-votes. The receiver may be the only member that can win it.
func TestSnapshotOfAnEarlierTermDoesNotEndAPreVote(t *testing.T) {
	l := newHarness(t, 3)
	sender, next, far := l.nodes[0], l.nodes[1], l.nodes[2]
	offer, state := needlessOffer(t, l, sender, next, far)
	sender.cut = true
	l.acquire(next, "b", "me", time.Hour)
	next.cut = true
	l.pass(3 * testElection)

	sender.cut = false
	if err := far.r.raw.Campaign(); err != nil {
		t.Fatal(err)
	}
	l.turn(far, 0)
	if far.r.role != raft.StatePreCandidate {
		t.Fatalf("the member is in %v", far.r.role)
	}
	far.r.OfferSnapshot(offer, state)
	l.settle()
	if !far.r.leads() {
		t.Error("the member has given up its election")
	}
}

// needlessOffer is missedGrant, after which far catches up from the next leader's log.
func needlessOffer(t *testing.T, l *harness, sender, next, far *testNode) (*raftpb.Message, *fsm.Loaded) {
	t.Helper()
	offer, state := missedGrant(t, l, sender, far)
	far.cut = false
	l.elect(next)
	l.pass(testElection)
	return offer, state
}

// missedGrant elects sender, cuts far off, and grants the lock "a". It returns sender's
// snapshot, as it would arrive at far.
func missedGrant(t *testing.T, l *harness, sender, far *testNode) (*raftpb.Message, *fsm.Loaded) {
	t.Helper()
	l.elect(sender)
	far.cut = true
	l.acquire(sender, "a", "me", time.Hour)
	return offerOf(t, sender, far)
}

// offerOf is the present state of a leader, as it arrives at another member.
func offerOf(t *testing.T, sender, far *testNode) (*raftpb.Message, *fsm.Loaded) {
	t.Helper()
	taken, err := sender.r.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if err := taken.view.WriteSnapshot(&file, taken.Header); err != nil {
		t.Fatal(err)
	}
	state := &fsm.Loaded{Table: NewTable()}
	if state.Header, err = state.Table.Restore(&file); err != nil {
		t.Fatal(err)
	}
	return &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: &sender.id, To: &far.id, Term: new(sender.r.term),
		Snapshot: &raftpb.Snapshot{Metadata: state.Header.Meta()},
	}, state
}

// entriesOf makes entries of one term from index first to last.
func entriesOf(term, first, last uint64) (entries []*raftpb.Entry) {
	for i := first; i <= last; i++ {
		entries = append(entries, &raftpb.Entry{Term: new(term), Index: new(i)})
	}
	return entries
}

// What becomes of a snapshot to a peer that was removed meanwhile is not kept: nobody
// would ever forget it.
func TestFailuresOfAPeerThatHasPartedAreForgotten(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	member, parted := l.nodes[0].id, uint64(99)
	if member == n.id {
		member = l.nodes[1].id
	}
	for range 2 {
		n.r.SnapshotSent(member, io.EOF)
		n.r.SnapshotSent(parted, ErrCorruptSnapshot)
	}
	if got := n.r.snapshots.failures; got[member] != 2 || len(got) != 1 {
		t.Errorf("failures by peer: %v", got)
	}
	n.r.SnapshotSent(member, nil)
	if got := n.r.snapshots.failures; len(got) != 0 {
		t.Errorf("failures by peer after a success: %v", got)
	}
}

// A member that has installed a snapshot has its members: its own next snapshot names them.
func TestInstalledSnapshotBringsItsMembers(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	header := snapshot.Header{
		Index: 77, Term: 5, Conf: snapshot.Conf{Voters: []uint64{1, 2}, Learners: []uint64{9}},
		Members: membership.Roster{Index: 70, Members: []membership.Member{
			{Name: "n1", Node: 1, Incarnation: 1, Voter: true}, {Name: "n2", Node: 2, Incarnation: 2, Voter: true},
			{Name: "n9", Since: 60, Node: 9, Incarnation: 9, Address: "10.0.0.9:7400"},
		}},
	}
	want := fmt.Sprintf("%+v %+v", header.Conf, header.Members)
	if err := n.log.ApplySnapshot(&raftpb.Snapshot{Metadata: header.Meta()}); err != nil {
		t.Fatal(err)
	}
	n.r.Begin(l.now)
	n.r.restore(&fsm.Loaded{Header: &header, Table: NewTable()})
	next, err := n.r.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%+v %+v", next.Header.Conf, next.Header.Members); got != want {
		t.Errorf("the next snapshot has the members\n%s, want\n%s", got, want)
	}
}

// On a 32-bit machine the tick counter wraps: after 3.4 years, or 25 days with the shortest
// tick. Snapshots must go on, or the log fills memory and disk.
func TestSnapshotsGoOnWhenTheTickCounterWraps(t *testing.T) {
	l := newHarness(t, 1)
	n := l.leader()
	l.acquire(n, "a", "me", time.Hour)
	n.r.ticks = math.MaxInt
	l.pass(testTick)
	n.r.log.wanted = true
	l.pass(testTick)
	if !n.r.snapshots.taking {
		t.Fatal("no snapshot is taken")
	}

	n.r.SnapshotFailed()
	n.r.log.wanted = true
	l.pass(snapshotPause*testElection - testTick)
	if n.r.snapshots.taking {
		t.Fatal("a failed snapshot is tried again too soon")
	}
	l.pass(testTick)
	if !n.r.snapshots.taking {
		t.Error("a failed snapshot is not tried again")
	}
}

// Leaders that all fail before their first entry leave a log of raft's empty entries.
// Enough of them make a snapshot due, and a member must be able to start from it.
func TestSnapshotOfOnlyEmptyEntriesCanBeRead(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	n.cut = true
	if err := n.log.Append(entriesOf(1, 2, 30)); err != nil {
		t.Fatal(err)
	}
	if err := n.log.SetHardState(&raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(30))}); err != nil {
		t.Fatal(err)
	}
	l.boot(n)
	taken, err := n.r.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if err := taken.view.WriteSnapshot(&file, taken.Header); err != nil {
		t.Fatal(err)
	}
	if header, err := NewTable().Restore(&file); err != nil || header.Index != 30 {
		t.Errorf("read back as %+v, %v", header, err)
	}
}
