package replica

import (
	"log/slog"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/raftlog"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// voteFor starts a member on its disk, as Open does, has a candidate ask it for its
// vote in a term, and returns the answer that leaves when all is written.
func voteFor(t *testing.T, disk *storage.MemoryStorage, candidate, term uint64) (granted bool) {
	t.Helper()
	start, known, err := startup.Open(&startup.Config{
		Name: "n1", ClusterName: "c", InitialCluster: map[string]string{"n1": "a", "n2": "b", "n3": "c"}, Storage: disk,
	})
	if err != nil {
		t.Fatal(err)
	}
	id := start.Identity()
	log, err := known.Log(id)
	if err != nil {
		t.Fatal(err)
	}
	limits := testLimits
	r, err := New(Config{
		Self: id.NodeID(), Cluster: id.ClusterID, Log: log, Table: NewTable(), State: known.State, Compaction: testCompaction,
		ElectionTicks: testElectionTicks, Tick: testTick, RequestTimeout: time.Second,
		Limits: &limits, Logger: slog.New(slog.DiscardHandler), Roster: known.Members,
	})
	if err != nil {
		t.Fatal(err)
	}
	r.Begin(time.Unix(1_000_000, 0))
	ask := &raftpb.Message{
		Type: raftpb.MsgVote.Enum(), From: new(candidate), To: new(r.cfg.Self), Term: new(term),
		Index: new(uint64(snapshot.FirstIndex)), LogTerm: new(uint64(1)),
	}
	if err := r.Step(ask); err != nil {
		t.Fatal(err)
	}
	answers := 0
	disks := raftlog.NewAppender(disk, log, func(responses []*raftpb.Message) {
		for _, m := range responses {
			if m.GetType() == raftpb.MsgVoteResp && m.GetTo() == candidate {
				answers++
				granted = !m.GetReject()
			}
		}
	})
	var appends []*raftpb.Message
	if err := r.Advance(func(out *Output) { appends = append(appends, out.Appends...) }); err != nil {
		t.Fatal(err)
	}
	if err := disks.WriteNow(appends); err != nil {
		t.Fatal(err)
	}
	if answers != 1 {
		t.Fatalf("%d answers to a candidate", answers)
	}
	return granted
}

// A member that starts again knows whom it gave its vote in a term: with a second
// one there would be two leaders of it.
func TestVoteIsRememberedAcrossAStart(t *testing.T) {
	disk := firstDisk(t, map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}, "n2": {NodeID: 2, Incarnation: 2}, "n3": {NodeID: 3, Incarnation: 3}})
	for _, ask := range []struct {
		candidate, term uint64
		want            bool
	}{{2, 2, true}, {3, 2, false}, {2, 2, true}, {3, 3, true}, {2, 3, false}} {
		disk = disk.Reopen()
		if granted := voteFor(t, disk, ask.candidate, ask.term); granted != ask.want {
			t.Errorf("the vote for %d in term %d: %t, want %t", ask.candidate, ask.term, granted, ask.want)
		}
	}
}

// firstDisk is the disk of n1 when cluster 0xc1 has just been made, of these members.
func firstDisk(t *testing.T, members map[string]storage.MemberID) *storage.MemoryStorage {
	t.Helper()
	disk := storage.NewMemoryStorage()
	if _, err := disk.Load(); err != nil {
		t.Fatal(err)
	}
	id := storage.Identity{Name: "n1", ClusterName: "c", Incarnation: 1}
	if err := disk.SaveIdentity(id); err != nil {
		t.Fatal(err)
	}
	id.ClusterID, id.Members = 0xc1, members
	if err := disk.Bootstrap(id); err != nil {
		t.Fatal(err)
	}
	return disk
}

// campaign lets a node's election timeout end now.
func (l *harness) campaign(n *testNode) {
	l.t.Helper()
	if err := n.r.raw.Campaign(); err != nil {
		l.t.Fatal(err)
	}
	l.settle()
}

// loseWrites starts a node again without the writes that wait for its disk.
func (l *harness) loseWrites(n *testNode) {
	l.t.Helper()
	n.diskHung = false
	n.life++
	l.boot(n)
}

// A candidate that crashes before its term is on disk campaigns in that term again. If it had
// led, two logs would have different entries with one index and term, and nobody would notice.
func TestCandidateThatCrashesDoesNotLeadATermTwice(t *testing.T) {
	l := newHarness(t, 3)
	old, crashing, behind := l.leader(), l.node(2), l.node(3)
	l.pass(testElection)
	crashing.diskHung, behind.refuses = true, raftpb.MsgApp
	l.submit(old, command.Command{Kind: command.Acquire, Lock: "a", Client: "unanswered", Attempt: 1, TTL: command.Span(time.Hour)})
	l.settle()
	l.loseWrites(old)
	l.loseWrites(behind)
	l.campaign(crashing)

	old.cut, behind.refuses = true, 0
	l.loseWrites(crashing)
	l.campaign(crashing)
	l.acquire(crashing, "a", "holder", time.Hour)

	old.cut, crashing.cut = false, true
	l.elect(behind)
	l.pass(testElection)
	if owner := old.owner("a"); owner != "holder" {
		t.Errorf("the old leader has the lock as held by %q", owner)
	}
}

// A vote is given for the candidate's log. It must not count after a crash has shortened that log.
func TestLateVoteDoesNotElectACandidateThatHasLostEntries(t *testing.T) {
	l := newHarness(t, 3)
	old, crashing, slow := l.leader(), l.node(2), l.node(3)
	l.pass(testElection)
	crashing.diskHung = true
	l.acquire(old, "a", "holder", time.Hour)
	l.loseWrites(old)
	l.loseWrites(slow)
	slow.diskHung, old.refuses = true, raftpb.MsgVote
	l.campaign(crashing)
	l.campaign(crashing)
	second := slow.appends[1:]
	slow.appends = slow.appends[:1]
	l.flush(slow) // only the first pre-vote is answered
	slow.appends = second
	l.settle()

	old.cut = true
	l.loseWrites(crashing)
	l.campaign(crashing)
	slow.diskHung = false
	l.flush(slow)
	if owner := l.leader().owner("a"); owner != "holder" {
		t.Errorf("the lock is held by %q", owner)
	}
}

// An election takes two writes in a row. The candidate's own must not use up the time for the voter's.
func TestElectionTimeoutBeginsWhenTheCandidateHasWritten(t *testing.T) {
	for range 20 { // the timeout is random
		l := newHarness(t, 3)
		old, candidate, voter := l.leader(), l.node(2), l.node(3)
		l.pass(testElection)
		old.cut, candidate.diskHung, voter.diskHung, voter.stopped = true, true, true, true
		candidate.inbox = append(candidate.inbox, &raftpb.Message{
			Type: raftpb.MsgTimeoutNow.Enum(), From: new(old.id), To: new(candidate.id), Term: new(old.r.term),
		})
		l.settle()
		l.pass(testElection - testTick)
		candidate.diskHung, voter.stopped = false, false
		l.settle()
		l.pass(testElection - testTick)
		voter.diskHung = false
		if l.settle(); !candidate.r.leads() || candidate.r.term != old.r.term+1 {
			t.Fatal("the candidate has given up")
		}
	}
}

// A candidate whose disk hangs is a term ahead of the leader, and has not asked anybody. It
// must find a leader again, or the holders in its process cannot renew.
func TestCandidateWithAHangingDiskPassesCommandsOn(t *testing.T) {
	l := newHarness(t, 3)
	old, successor := l.leader(), l.node(2)
	l.pass(testElection)
	successor.diskHung = true
	old.r.raw.TransferLeader(successor.id)
	if l.settle(); !successor.r.waitsToAsk() {
		t.Fatal("the successor does not campaign")
	}
	l.pass(3 * testElection)
	next := l.leader()
	l.acquire(successor, "a", "me", time.Hour)
	term := next.r.term
	if l.pass(20 * testElection); next.r.term != term {
		t.Errorf("the leadership moved again: from term %d to %d", term, next.r.term)
	}
	mendDisk(l, successor)
}

// Each write takes almost as long as a disk may take. That is longer than raft lets the candidate
// and the voter wait, so one election after another would fail.
func TestElectionOutlastsSlowWrites(t *testing.T) {
	const write = 2*testElection - testTick
	l := newHarness(t, 3)
	old, candidate, voter := l.leader(), l.node(2), l.node(3)
	term := old.r.term
	old.stopped, voter.stopped, candidate.diskHung = true, true, true
	candidate.inbox = append(candidate.inbox, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &old.id, To: &candidate.id, Term: &term})
	l.settle()
	l.pass(write)
	voter.stopped, voter.diskHung = false, true
	l.mendDisks(candidate)
	l.pass(write)
	l.mendDisks(voter)
	if !candidate.r.leader.serving() || candidate.r.term != term+1 {
		t.Errorf("the candidate is a %v, %d terms later", candidate.r.role, candidate.r.term-term)
	}
}

// Of the two that are left, only one knows that the third member votes. The other one has
// the longer log, so it must lead, and must be told.
func TestLongerLogLearnsOfAPromotion(t *testing.T) {
	for name, c := range map[string]struct {
		unaware   int
		heartbeat bool // of the leader, after the power cut; its commit index is too old
	}{
		"an old voter":  {1, false},
		"the new voter": {2, false},
		"the new voter, which still believes in the leader": {2, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := beginPromotion(t)
			leader, unaware, aware := l.nodes[0], l.nodes[c.unaware], l.nodes[3-c.unaware]
			l.mendDisks(leader, aware)
			aware.cut = true
			l.submit(leader, acquireOf("b", "me"))
			l.settle()
			aware.cut = false
			l.loseDiskAndPower(leader)
			if c.heartbeat {
				unaware.inbox = append(unaware.inbox, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &leader.id, To: &unaware.id, Term: new(leader.r.term)})
			}
			if unaware.r.roster.Find("n3").Voter || !aware.r.roster.Find("n3").Voter {
				t.Fatal("the power cut has not left one member that knows of the promotion, and one that does not")
			}
			if owner := l.leader().owner("a"); owner != "me" {
				t.Errorf("the lock is held by %q", owner)
			}
		})
	}
}

// The same, but the one that knows is the old leader, which has lost a write. The new voter still
// believes in it, and hears it ask for pre-votes. raft may ask once in every election timeout, for ever.
func TestNewVoterTakesNoPreVoteForASignOfItsLeader(t *testing.T) {
	l := newHarness(t, 3)
	old, other, unaware := l.leader(), l.node(2), l.node(3)
	l.pass(testElection)
	old.r.proposeChange(&membership.Change{Kind: membership.Demote, Name: "n3", Since: snapshot.FirstIndex, Node: 3}, nil)
	for range 20 { // the leader promotes it again by itself
		l.turn(old, 0)
		unaware.diskHung = unaware.diskHung || !old.r.roster.Find("n3").Voter && old.r.changes.flight != nil
		l.turn(other, 0)
		l.turn(unaware, 0)
	}
	other.cut, old.diskHung = true, true
	l.submit(old, acquireOf("a", "me"))
	l.settle()
	unaware.refuses = raftpb.MsgApp
	l.cutPower(unaware)
	l.pass(testElection / 2)
	unaware.refuses = 0
	l.loseWrites(old)
	unaware.r.InboundUp(old.id, 2, Cargo{Raft: true})
	if unaware.r.lead != old.id || unaware.r.roster.Find("n3").Voter || !old.r.roster.Find("n3").Voter {
		t.Fatal("the new voter does not believe in the old leader, or both know the same")
	}
	for range 10 {
		if old.r.lead == 0 {
			l.campaign(old)
		}
		l.pass(testElection)
	}
	if !unaware.r.roster.Find("n3").Voter {
		t.Fatal("the new voter has not learned of its promotion")
	}
	l.acquire(l.leader(), "b", "me", time.Hour)
}
