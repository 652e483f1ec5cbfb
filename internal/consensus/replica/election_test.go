package replica

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/pb"
)

// A member may be closed just after it was elected, as when two members are stopped together.
func TestLeaderThatIsStartingHandsOver(t *testing.T) {
	l := newHarness(t, 3)
	l.leader().r.HandOver()
	next := l.node(2)
	for range 100 {
		if next.r.leads() {
			break
		}
		for _, n := range l.nodes {
			l.turn(n, 0)
		}
	}
	if !next.r.leads() || next.r.leader.serving() {
		t.Fatal("node 2 is not a leader that is starting")
	}
	next.r.HandOver()
	l.settle()
	if l.leader() == next {
		t.Error("it has kept the leadership")
	}
}

// The leader holds renewals back while it waits for its disk. Then the successor's election
// fails. Whoever wins the next one must not count that time.
func TestRule10HandOverThatFailsIsNotCharged(t *testing.T) {
	for _, winner := range []uint64{2, 3} {
		l := newHarness(t, 3)
		old, successor := l.leader(), l.node(2)
		renewal := renewalOf(l, old, time.Second)
		l.pass(time.Second - 2*testTick)
		old.diskHung, successor.refuses = true, raftpb.MsgVoteResp
		old.r.HandOver()
		l.pass(testTick)
		l.submit(old, renewal)
		l.pass(6 * testTick)
		old.diskHung = false
		l.pass(testTick)
		if old.r.leads() || successor.r.leads() {
			t.Fatal("the hand-over has not failed in the election")
		}
		successor.refuses = 0
		n := l.node(winner)
		if err := n.r.raw.Campaign(); err != nil {
			t.Fatal(err)
		}
		l.settle()
		if !n.r.leader.serving() {
			t.Fatalf("node %d is not elected", winner)
		}
		if n.owner("a") != "me" {
			t.Errorf("node %d has expired the lock", winner)
		}
	}
}

// The leader hears a majority, but one of its disks hangs. Nodes 3 to 5 reach each other. Node 3
// still hears the leader, so it votes for nobody.
func TestLeaderThatCannotCommitHandsOver(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	l.node(2).diskHung = true
	l.node(4).cutFrom, l.node(5).cutFrom = old.id, old.id
	l.submit(old, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1})
	l.pass((stallTimeouts + 1) * testElection)
	next := l.leader()
	if next == old {
		t.Fatal("the leader has kept the leadership")
	}
	l.acquire(next, "b", "me", time.Second)
}

// A successor would need the same disks.
func TestLeaderThatReachesAllWaitsForTheirDisks(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	l.node(2).diskHung, l.node(3).diskHung, l.node(4).diskHung = true, true, true
	l.submit(old, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1})
	l.pass((stallTimeouts + 1) * testElection)
	if !old.r.leader.serving() {
		t.Error("the leader has given up")
	}
}

// Nodes 4 and 5 do not hear the leader, but it hears them ask for votes.
func TestLeaderThatCannotCommitHandsOverAfterACutOfOneWay(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	l.node(2).diskHung = true
	l.node(4).cutFrom, l.node(5).cutFrom = old.id, old.id
	l.submit(old, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1})
	l.pass(stallTimeouts*testElection - 2*testTick)
	old.inbox = append(old.inbox, &raftpb.Message{Type: raftpb.MsgPreVote.Enum(), From: new(uint64(4)), To: new(old.id), Term: new(old.r.term + 1)})
	otherLeader(l, old, 2*testElection)
}

// The same, but node 4 asks once in every election timeout. raft does that for ever if it has
// drawn its shortest timeout: it draws no new one for a pre-vote.
func TestLeaderThatCannotCommitHandsOverAlthoughItHearsPreVotes(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	l.node(2).diskHung = true
	l.node(4).cutFrom, l.node(5).cutFrom = old.id, old.id
	l.submit(old, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1})
	for range 3 * stallTimeouts {
		old.inbox = append(old.inbox, &raftpb.Message{Type: raftpb.MsgPreVote.Enum(), From: new(uint64(4)), To: new(old.id), Term: new(old.r.term + 1)})
		l.pass(testElection)
		if !old.r.leads() {
			l.acquire(l.leader(), "b", "me", time.Second)
			return
		}
	}
	t.Error("the leader has kept the leadership")
}

// The hand-over waits for its entry, and its target could not take over anyway.
func TestLeaderThatCannotCommitPassesOverItsTarget(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	l.node(2).diskHung = true
	l.node(4).cutFrom, l.node(5).cutFrom = old.id, old.id
	old.r.leader.target = 2
	old.r.HandOver()
	otherLeader(l, old, (stallTimeouts+1)*testElection)
}

// The majority needs node 2. Each new leader would begin its snapshot anew, so one that takes
// longer than stallTimeouts would never arrive.
func TestLeaderWaitsForItsSnapshotToArrive(t *testing.T) {
	l := newHarness(t, 5)
	old, behind := l.leader(), l.node(2)
	behind.cut = true
	l.acquire(old, "a", "me", time.Hour)
	l.acquire(old, "b", "me", time.Hour)
	l.pass(testElection)
	for _, n := range []*testNode{old, l.node(3)} {
		if _, err := n.log.CreateSnapshot(n.r.applied, n.r.conf, nil); err != nil {
			t.Fatal(err)
		}
		if err := n.log.Compact(n.r.applied); err != nil {
			t.Fatal(err)
		}
	}
	behind.cut, l.node(4).cut, l.node(5).cut = false, true, true
	term := old.r.term
	l.submit(old, command.Command{Kind: command.Acquire, Lock: "c", Client: "me", Attempt: 1})
	l.pass((4*stallTimeouts + 1) * testElection)
	if _, sends := old.r.snapshots.sending[behind.id]; !sends {
		t.Fatal("no snapshot is under way")
	}
	if old.r.term != term {
		t.Errorf("the leader has changed %d times", old.r.term-term)
	}
}

func TestTransferIsStuckOnlyAfterALongSilence(t *testing.T) {
	const limit = stuckTimeouts * testElectionTicks
	for _, moves := range []int{0, limit / 2, 3 * limit} { // ticks
		s := newSnapshots(testCompaction)
		s.send(&raftpb.Message{To: new(uint64(2))})
		for range moves {
			s.tick()
			s.moved(2)
		}
		for range max(limit, moves) {
			s.tick()
		}
		if !s.moving([]uint64{2}, limit) {
			t.Errorf("after %d ticks of progress, it is stuck too early", moves)
		}
		if s.tick(); s.moving([]uint64{2}, limit) {
			t.Errorf("after %d ticks of progress, it is never stuck", moves)
		}
	}
}

// A leader whose disk hangs holds a renewal back, and offers the leadership. The successor's disk
// hangs before it asks for votes, so nobody hears of the offer. The renewal must count.
func TestRule10RenewalSurvivesAnOfferThatNobodyHearsOf(t *testing.T) {
	l := newHarness(t, 5)
	old, successor := l.leader(), l.node(2)
	grant := l.acquire(old, "a", "me", 3*testElection+7*testTick).Result.Lock
	for i := range maxInflight { // their ends fill the pipeline
		l.acquire(old, strconv.Itoa(i), "other", testElection+time.Duration(i)*testTick)
	}
	l.pass(testElection - testTick)
	old.diskHung = true
	l.pass(testElection)
	renewal := command.Command{Kind: command.Renew, Lock: "a", Client: "me", Version: grant.Version, TTL: command.Span(time.Hour)}
	successor.diskHung = true
	requireRenewed(l, old, renewal)
}

// The same, but the successor's disk began to hang soon after the leader's. It tells the leader
// its new term during the offer. So the renewal must have left before.
func TestRule10RenewalSurvivesAnOfferThatEndsTheTerm(t *testing.T) {
	l := newHarness(t, 5)
	old, successor := l.leader(), l.node(2)
	grant := l.acquire(old, "a", "me", testElection).Result.Lock
	l.pass(2 * testTick)
	old.diskHung = true
	old.r.HandOver()
	l.pass(3 * testTick)
	successor.diskHung = true
	successor.appends = append(successor.appends, &raftpb.Message{}) // any write
	requireRenewed(l, old, command.Command{Kind: command.Renew, Lock: "a", Client: "me", Version: grant.Version, TTL: command.Span(time.Hour)})
}

// requireRenewed makes a renewal at a member, and repeats it as a client does.
func requireRenewed(l *harness, n *testNode, renewal command.Command) {
	l.t.Helper()
	c := l.submit(n, renewal)
	for range 20 * testElectionTicks {
		l.pass(testTick)
		switch rep, ok := repliedTo(c); {
		case !ok:
		case rep.Failure != nil:
			c = l.submit(n, renewal)
		case rep.Result.Code != pb.ErrorCode_OK:
			l.t.Fatalf("the renewal came in time, and gets %v", rep.Result.Code)
		default:
			return
		}
	}
	l.t.Error("the renewal is not answered")
}

// A renewal must also count at a leader whose disk hangs at the first entry of its term. The
// others have applied that entry, and count time.
func TestRule10RenewalSurvivesALeaderThatNeverServes(t *testing.T) {
	l := newHarness(t, 5)
	successor, n := l.leader(), l.node(2)
	grant := l.acquire(successor, "a", "me", 2*testElection).Result.Lock
	successor.r.HandOver()
	for i := 0; i < 100 && len(n.appends) == 0; i++ {
		last, _ := n.log.LastIndex()
		term, _ := n.log.Term(last)
		n.diskHung = n.r.leads() && term == n.r.term // its no-op is written
		for _, m := range l.nodes {
			l.turn(m, 0)
		}
	}
	l.pass(testElection)
	if n.r.leader.stage != leaderStarting || successor.r.stampTerm != n.r.term {
		t.Fatal("the leader does not wait for an entry that the others have applied")
	}
	renewal := command.Command{Kind: command.Renew, Lock: "a", Client: "me", Version: grant.Version, TTL: command.Span(time.Hour)}
	successor.diskHung = true
	requireRenewed(l, n, renewal)
}

// Node 2 has the entry that waits, but does not take over, as when its disk hangs since. Node 3
// takes no entries from this leader, and votes for nobody while it hears it.
func TestLeaderWhoseOfferIsNotTakenStepsDown(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	l.node(3).refuses = raftpb.MsgApp
	l.node(4).cutFrom, l.node(5).cutFrom = old.id, old.id
	l.submit(old, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1})
	l.settle()
	l.node(2).refuses = raftpb.MsgTimeoutNow
	term := old.r.term
	l.pass((2*stallTimeouts + 1) * testElection)
	if old.r.term == term {
		t.Error("the leader has kept the leadership")
	}
}

// The fault may be in its own disk. If it won again, the cluster would stall again. But it may be
// the only member that can win.
func TestLeaderThatCouldNotCommitCampaignsLast(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	l.node(2).refuses, l.node(3).refuses = raftpb.MsgTimeoutNow, raftpb.MsgApp
	l.node(4).stopped, l.node(5).stopped = true, true
	l.submit(old, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1})
	for i := 0; old.r.leads() && i < 3*stallTimeouts*testElectionTicks; i++ {
		l.pass(testTick)
	}
	old.cut = true
	if l.pass(4 * testElection); old.r.role != raft.StateFollower {
		t.Errorf("it is a %v before the others had their turn", old.r.role)
	}
	if l.pass(2 * testElection); old.r.role != raft.StatePreCandidate {
		t.Errorf("it stays a %v", old.r.role)
	}
}

// A leader hands over if its disk keeps a snapshot from a member. Several disks may be that bad.
func TestHandOversReachEveryMember(t *testing.T) {
	l, led := newHarness(t, 5), map[uint64]bool{}
	for range l.nodes {
		n := l.leader()
		led[n.id] = true
		n.r.HandOver()
		l.pass(testTick)
	}
	if len(led) != len(l.nodes) {
		t.Errorf("only these have led: %v", led)
	}
}

// The leader cannot commit, and three other voters can. A learner's snapshot is of no help.
func TestSnapshotForALearnerDoesNotKeepALeader(t *testing.T) {
	l := harnessWithLearner(t, 5)
	old, learner := l.node(1), l.node(6)
	l.elect(old)
	learner.cut = true
	l.acquire(old, "a", "me", time.Hour)
	l.acquire(old, "b", "me", time.Hour)
	l.pass(testElection)
	_, err := old.log.CreateSnapshot(old.r.applied, old.r.conf, nil)
	if err := errors.Join(err, old.log.Compact(old.r.applied)); err != nil {
		t.Fatal(err)
	}
	learner.cut = false
	l.pass(testElection)
	if _, sends := old.r.snapshots.sending[learner.id]; !sends {
		t.Fatal("no snapshot is under way")
	}
	l.node(2).diskHung = true
	l.node(4).cutFrom, l.node(5).cutFrom = old.id, old.id
	l.submit(old, command.Command{Kind: command.Acquire, Lock: "c", Client: "me", Attempt: 1})
	otherLeader(l, old, (stallTimeouts+1)*testElection)
}

// Otherwise leaders that have all failed before would break off each other's transfers for ever.
func TestFailedTransfersOfAnEarlierTermDoNotCount(t *testing.T) {
	l := newHarness(t, 3)
	n, peer := l.leader(), uint64(3)
	for range maxFailures {
		n.r.SnapshotSent(peer, errors.New("broken off"))
	}
	n.r.snapshots.send(&raftpb.Message{To: &peer})
	if n.r.snapshots.moving(n.r.conf.GetVoters(), n.r.stuckTicks()) {
		t.Error("a leader relies on a transfer that has failed again and again")
	}
	l.elect(l.node(2))
	l.elect(n)
	if !n.r.snapshots.moving(n.r.conf.GetVoters(), n.r.stuckTicks()) {
		t.Error("a new leader does not wait for its transfer")
	}
}

// Of four voters, one has a disk that hangs, and one is cut off from the leader. The last one can
// commit, but only with the old leader as its follower.
func TestLeaderThatCannotCommitHandsOverAlthoughItIsNeeded(t *testing.T) {
	l := newHarness(t, 4)
	old := l.leader()
	l.node(2).diskHung, l.node(4).cutFrom = true, old.id
	l.submit(old, acquireOf("a", "me"))
	next, _ := otherLeader(l, old, (stallTimeouts+1)*testElection)
	l.acquire(next, "b", "me", time.Second)
}

// A second entry is proposed during a hand-over, and another member writes it first. If that one
// was asked too, the two would split the votes.
func TestHandOverAsksOneMemberAtATime(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	turns := func(ids ...uint64) {
		for _, id := range ids {
			l.turn(l.node(id), 0)
		}
	}
	old.r.HandOver()
	turns(old.id, 4, 5)
	old.r.leader.wantStamp() // as after a change of the members
	turns(old.id, 2, 4, old.id)

	var asked []uint64
	for _, n := range l.nodes {
		for _, m := range n.inbox {
			if m.GetType() == raftpb.MsgTimeoutNow {
				asked = append(asked, n.id)
			}
		}
	}
	if len(asked) != 1 {
		t.Errorf("members %v are asked to take over", asked)
	}
}

// The successor's disk answers the leader first. So the request to take over comes before the
// successor has applied a change of the members, and raft ignores it.
func TestTransferRightAfterAChange(t *testing.T) {
	l := newHarness(t, 3)
	old, next := l.nodes[0], l.nodes[1]
	l.elect(old)
	l.pass(2 * testElection)
	next.diskHung = true
	add := &membership.Request{Change: membership.Change{Kind: membership.Add, Name: "n4", Address: "there"}}
	old.r.Submit(&Call{Change: add, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: l.now, since: l.now})
	askForTransfer(l, old, "n2")
	next.diskHung = false
	l.flush(next)
	l.turn(old, 0)
	l.settle()
	if !next.r.leads() {
		t.Error("n2 has not taken over")
	}
}

// A leader ends while a promotion is under way, and chooses the new voter. That one must hear
// that it votes before it is asked to take over.
func TestHandOverToAMemberThatIsJustPromoted(t *testing.T) {
	l := newHarness(t, 3)
	old, next := l.nodes[0], l.nodes[1]
	l.elect(old)
	l.pass(2 * testElection)
	old.r.proposeChange(&membership.Change{Kind: membership.Demote, Name: "n2", Since: snapshot.FirstIndex, Node: next.id}, nil)
	for i := 0; old.r.roster.Voters() == 3 || old.r.changes.flight == nil; i++ { // until it proposes the promotion
		if i == 100 {
			t.Fatalf("the members stay %+v", old.r.roster)
		}
		l.turn(l.nodes[i%3], 0)
	}
	old.r.PrepareToEnd()
	l.turn(old, 0)
	l.pass(2 * testTick)
	if !next.r.leads() {
		t.Errorf("n2 has not taken over; n1 has asked node %d", old.r.leader.transferee)
	}
}

// A member finds out only at a tick that its disk answers again. It keeps a request to take over
// until then, but no longer: the leader gives up, and a late successor would depose it.
func TestTakeOverJustAfterADiskHasRecovered(t *testing.T) {
	for hangsOn, leads := range map[time.Duration]bool{0: true, testTick: false} {
		l := newHarness(t, 3)
		old, next := l.leader(), l.node(2)
		next.diskHung = true
		l.acquire(old, "a", "me", time.Hour)
		l.pass(3 * testElection)
		next.inbox = append(next.inbox, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &old.id, To: &next.id, Term: new(old.r.term)})
		l.settle()
		l.pass(hangsOn)
		next.diskHung = false
		l.flush(next)
		l.settle()
		l.pass(2 * testTick)
		if next.r.leads() != leads {
			t.Errorf("the disk hangs for another %v: n2 leads: %t", hangsOn, next.r.leads())
		}
	}
}
