package replica

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// What the replica does when the leader changes, and how it gives the leadership away.

// refresh asks raft for term and leader, and acts on what has changed.
func (r *Replica) refresh() {
	st := r.raw.BasicStatus()
	old := r.raftState
	r.raftState = raftState{term: st.GetTerm(), lead: st.Lead, vote: st.GetVote(), role: st.RaftState, commit: st.GetCommit()}
	if r.term == old.term && r.lead == old.lead && r.role == old.role {
		return
	}
	r.noteStanding()
	if r.lead != 0 || r.term != old.term {
		r.early = earlyCampaign{}
	}
	if old.leads() && (!r.leads() || r.term != old.term) {
		r.stepDown()
	}
	if r.role == raft.StateCandidate {
		r.disk.campaigned = r.ticks
	}
	if !old.leads() && r.leads() {
		r.beat, r.disk.election = r.ticks, r.ticks-r.disk.campaigned
		clear(r.snapshots.failures)
	}
	if r.lead != 0 && !r.leads() {
		r.changes.handedTo = 0
	}
	if r.lead != old.lead {
		r.leadSince, r.mutedAt = r.ticks, 0
	}
	if old.lead != 0 && old.lead != r.cfg.Self && old.lead != r.lead {
		r.partFrom(old.lead)
	}
	switch {
	case r.lead == old.lead:
	case r.lead == 0:
		r.cfg.Logger.Debug("leader lost; calls wait for the next one", "term", r.term, "was", r.NameOf(old.lead))
	default:
		r.cfg.Recorder.NewLeader()
		r.noteLeader()
		r.cfg.Logger.Info("leader elected", "term", r.term, "leader", r.NameOf(r.lead))
	}
	r.retryHeld()
}

// becomeLeader is called when raft's no-op of a term is applied. All that earlier
// leaders left is in the table now, so cluster time can go on from there.
func (r *Replica) becomeLeader(term uint64) {
	if !r.leads() || term != r.term || r.leader.stage != leaderNone {
		return
	}
	r.countStop()
	r.proposals.last = r.clock.rebase()
	r.leader.begin(true)
}

// stepDown ends this member's leadership. Waits are interrupted. Calls that were not
// proposed go to the next leader.
func (r *Replica) stepDown() {
	r.clock.stop()
	r.changes.handedTo, r.changes.handedAt = r.leader.lateSuccessor(r.ticks, r.cfg.ElectionTicks), r.ticks
	r.leader.stepDown()
	r.dispatch(r.waiters.interruptAll())
	r.dispatch(r.proposals.stepDown(r.moment))
	r.dispatch(r.reads.takeAll())
	r.dispatch(r.changes.stepDown())
	r.failUnsaved(0, failure.LeaderLost)
	r.work = unsavedWork{}
}

// watchOldProposals ends what this member has proposed, if it does not see the outcome soon after
// it has met its successor. It may need a snapshot first, and TTLs are running. A write takes at
// most two election timeouts.
func (r *Replica) watchOldProposals() {
	if r.lead != 0 && !r.leads() && r.ticks-r.leadSince > 2*r.cfg.ElectionTicks {
		r.failProposals()
	}
}

// failProposals ends the calls that a deposed leader has proposed. They may still be applied.
func (r *Replica) failProposals() {
	r.dispatch(r.proposals.failFlight(failure.LeaderLost))
	r.dispatch(r.changes.failUnderWay(failure.LeaderLost))
}

// forgetLostLeader ends a follower's belief in a leader after the longest election timeout. A
// voter has campaigned by then. A learner never does, and would name that leader for ever.
func (r *Replica) forgetLostLeader() {
	if r.lead != 0 && !r.leads() && r.ticks-r.beat > 2*r.cfg.ElectionTicks {
		_ = r.raw.ForgetLeader() // never fails on a follower
		r.refresh()
	}
}

// campaignFirst spares a new cluster its first election timeout.
func (r *Replica) campaignFirst() {
	clusterIsNew := r.applied <= snapshot.FirstIndex && r.term <= 1
	awaitsElection := r.lead == 0 && r.role == raft.StateFollower
	if !r.cfg.Smallest || !clusterIsNew || !awaitsElection {
		return
	}
	if voters, reached := r.voters(); reached > voters/2 {
		_ = r.raw.Campaign() // refused if this member may not lead; then another one will
		r.refresh()
	}
}

// campaignAlone spares the only voter its election timeout.
func (r *Replica) campaignAlone() {
	if voters, _ := r.voters(); voters == 1 && r.mayLead() {
		_ = r.raw.Campaign() // nobody else can lead; refused if this member is no voter
		r.refresh()
	}
}

// voters counts all voters, and those that are connected. This member counts as connected.
func (r *Replica) voters() (all, reached int) {
	r.raw.WithProgress(func(id uint64, kind raft.ProgressType, _ tracker.Progress) {
		if kind == raft.ProgressTypePeer {
			all++
			if id == r.cfg.Self || r.links.connected(id) {
				reached++
			}
		}
	})
	return all, reached
}

// HandOver begins to give the leadership to another member, if one can take it. An
// entry goes first, so that the successor knows the cluster time.
func (r *Replica) HandOver() {
	if r.leads() && r.successor() != 0 {
		r.leader.handingOver, r.leader.stampWanted = true, true
	}
}

// HandOverToAny is HandOver for a leader that must go. If a transfer is under way, its target is
// not the only member to ask any more. The request follows the leadership.
func (r *Replica) HandOverToAny() {
	r.leader.target, r.leader.enough = 0, 0
	r.HandOver()
}

// PrepareToEnd is HandOverToAny for a member that is about to end. The only voter has no successor. But
// it needs the entry of a hand-over for its own next start: that goes on from the last stamp.
func (r *Replica) PrepareToEnd() {
	r.HandOverToAny()
	voters, _ := r.voters()
	servesAlone := voters == 1 && r.leader.serving()
	if servesAlone && r.clock.isQuiet() && r.hasEnds() {
		r.leader.handingOver, r.leader.stampWanted = true, true
	}
}

// hasEnds reports whether the table has a grant or a wait, for which cluster time matters.
// NoEndBefore cannot tell: it still counts the ends of released grants.
func (r *Replica) hasEnds() bool { return r.table.HeldCount()+r.table.WaiterCount() > 0 }

// retired reports whether MissedTime has begun a hand-over lately, or this member has gone on
// missing time since.
func (r *Replica) retired() bool {
	return r.retiredAt != 0 && r.ticks-r.retiredAt <= stallTimeouts*r.cfg.ElectionTicks
}

// transfer tells raft to transfer the leadership. The entry of HandOver is applied.
func (r *Replica) transfer() {
	if to := r.successor(); to != 0 {
		r.raw.TransferLeader(to)
		r.leader.transferee, r.leader.tried, r.leader.triedAt = to, to, r.ticks
		return
	}
	r.giveUpHandOver()
}

// giveUpHandOver keeps the leadership. raft must give up too: it would take no entries for
// an election timeout, and hand over to a successor that comes back in that time.
func (r *Replica) giveUpHandOver() {
	if r.leader.transferee != 0 {
		r.raw.TransferLeader(r.cfg.Self) // ends the transfer that is under way
	}
	r.leader.endHandOver()
}

// takesOver notes a leader's request to take over, and reports whether raft may see it.
func (r *Replica) takesOver(m *raftpb.Message) bool {
	if r.disk.hangs {
		r.takeOver = m // the next tick may find that the disk answers again
		return false   // it would lead without a disk
	}
	if r.retired() || !r.mayLead() {
		return false // it would hand back before it serves, and be asked again
	}
	if m.GetFrom() == r.lead {
		r.handedTerm = m.GetTerm() + 1
		r.clock.handedOver()
	}
	if r.applied < r.raw.BasicStatus().GetCommit() {
		r.takeOver = m
	}
	return true
}

// retryTakeOver shows raft a request to take over again, after entries were applied or the disk
// has recovered. raft ignores it while a committed change of the members is not applied, and the
// leader asks only once.
func (r *Replica) retryTakeOver() error {
	m := r.takeOver
	r.takeOver = nil
	if m == nil || m.GetTerm() != r.term { // a later term: raft has taken it, or it is too late
		return nil
	}
	return r.Step(m)
}

// noteHandOver tells the clock of a hand-over to another member. That one may fail, and this
// member may win the next election. Only a successor's request for a vote has a context.
func (r *Replica) noteHandOver(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgVote && len(m.GetContext()) > 0 && m.GetTerm() > r.term {
		r.clock.handedOver()
		r.succession.handOver = m.GetTerm()
	}
	if m.GetType() == raftpb.MsgTimeoutNow {
		r.succession.handOver = m.GetTerm() + 1
	}
}

// watchHandOver asks the next member when raft has given one up: that one may have retired.
// It ends a hand-over that has no successor any more.
func (r *Replica) watchHandOver() {
	l := &r.leader
	if !l.handingOver {
		return
	}
	failed := l.transferee != 0 && r.raw.BasicStatus().LeadTransferee == 0
	if failed {
		l.asked, l.transferee = append(l.asked, l.transferee), 0
	}
	if r.successor() == 0 {
		r.giveUpHandOver()
	} else if failed {
		r.HandOver() // its entry takes the renewals that were held back
	}
}

// successor is the target of the transfer, if there is one. Otherwise it is the
// reachable voter that has most of the log. 0 means nobody. A hand-over asks each member once.
// Among equals it is the next id after this member's, in a ring: otherwise two members with
// bad disks could hand over to each other for ever.
// raft's own RecentActive is of no use here: raft clears it once in every election timeout.
func (r *Replica) successor() uint64 {
	var best, match uint64
	target := r.leader.target
	r.raw.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		isOtherVoter := kind == raft.ProgressTypePeer && id != r.cfg.Self
		fitsTarget := target == 0 || id == target
		if !isOtherVoter || !fitsTarget || !r.links.active(id, r.ticks) {
			return
		}
		if slices.Contains(r.leader.asked, id) {
			return
		}
		has := min(pr.Match, cmp.Or(r.leader.enough, pr.Match))
		earlierInRing := id-r.cfg.Self < best-r.cfg.Self // ids below this member's wrap around, and come last
		isBetter := has > match || (has == match && earlierInRing)
		if best == 0 || isBetter {
			best, match = id, has
		}
	})
	return best
}

// stallTimeouts is for how many election timeouts a leader may commit nothing.
const stallTimeouts = 10

// watchCommits offers the leadership if this leader cannot commit, and another member may.
// A follower whose disk hangs still answers heartbeats. So raft would keep a leader that is
// cut off from the members that it needs, and its followers would vote for nobody else.
func (r *Replica) watchCommits() {
	l := &r.leader
	waits := !l.serving() || len(r.proposals.flight) > 0 || r.changes.flight != nil
	if !r.leads() || !waits || r.commit != l.commit {
		l.commit, l.stalled, l.offered = r.commit, 0, false
		return
	}
	if r.snapshots.moving(r.conf.GetVoters(), r.stuckTicks()) {
		return // the majority may need that snapshot, and a successor would begin it anew
	}
	l.stalled++
	if l.stalled < stallTimeouts*r.cfg.ElectionTicks || !r.othersMayCommit() {
		return
	}
	if len(r.snapshots.sending) > 0 {
		r.snapshots.gaveUpAt = r.commit
	}
	r.stalledAt = r.commit
	l.stalled, l.target, l.enough = 0, 0, 0 // the target of a hand-over may be the one that does not write
	if to := r.successor(); to != 0 && r.offerIsInVain(to) {
		r.resign(to) // the followers must be free to vote for another
	} else if to != 0 {
		l.offered = true
		r.raw.TransferLeader(to)
	}
}

// stuckTicks is for how long a stalled leader lets a transfer stand still. If it has given up
// once and no successor has committed either, it waits as long as the transfer itself does.
// Otherwise leaders could break off each other's transfers for ever.
func (r *Replica) stuckTicks() int {
	ticks := stuckTimeouts * r.cfg.ElectionTicks
	if r.snapshots.gaveUpAt == r.commit {
		return max(ticks, int(TransferPatience/r.cfg.Tick))
	}
	return ticks
}

// offerIsInVain reports whether a stalled leader should resign, and not hand over:
//   - The successor has none of the entries that wait.
//   - An earlier offer was not taken.
//   - This leader was a successor itself, and has not served. The two would take turns for ever.
func (r *Replica) offerIsInVain(to uint64) bool {
	hasNoWaitingEntry := r.raw.Status().Progress[to].Match <= r.commit
	wasSuccessor, hasServed := r.handedTerm == r.term, r.stampTerm == r.term
	wouldTakeTurns := wasSuccessor && !hasServed
	return hasNoWaitingEntry || r.leader.offered || wouldTakeTurns
}

// resign ends this leadership without a successor. raft has no call for that, so it is told
// that a peer is in the next term.
func (r *Replica) resign(peer uint64) {
	next := &raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: &peer, To: new(r.cfg.Self), Term: new(r.term + 1)}
	_ = r.raw.Step(next) // raft refuses only strangers
	r.refresh()
}

// othersMayCommit reports whether a majority is left without the followers that answer but do
// not write. This leader counts only if a follower writes: it could follow that one.
//
// It is asked while no snapshot moves. So a follower that needs one gets none here, and may get
// one elsewhere.
func (r *Replica) othersMayCommit() bool {
	voters, left, self := 0, 0, 0
	r.raw.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		if kind != raft.ProgressTypePeer {
			return
		}
		voters++
		answers := r.links.active(id, r.ticks) // false for this member, which is not its own peer
		writes := pr.Match > r.commit
		isStuck := answers && !writes && !r.needsSnapshot(&pr)
		if id != r.cfg.Self && !isStuck {
			left++
		}
		if answers && writes {
			self = 1
		}
	})
	return left+self > voters/2
}

// watchDisk acts on a disk that hangs; see diskWatch. It runs before raft's tick.
func (r *Replica) watchDisk(given, done uint64) {
	if changed := r.disk.look(r.ticks, given, done); changed && r.disk.hangs {
		r.cfg.Logger.Warn("disk write stalled; check the device", "leads", r.leads(), "waiting", given-done)
	} else if changed {
		r.cfg.Logger.Warn("disk writes resumed", "leads", r.leads(), "waiting", given-done)
		_ = r.retryTakeOver() // raft takes or ignores it
	}
	if r.disk.hangs {
		r.takeOver = nil // the leader gives up soon, and must not be deposed after that
	}
	if written, _ := r.log.LastIndex(); written >= r.commit { // never fails
		r.disk.keptUp = r.ticks
	}
	switch {
	case r.disk.hangs && r.leads():
		r.offerLeadership()
	case r.disk.hangs:
		r.disk.endOffer()
		r.failOver()
	default:
		r.disk.endOffer()
	}
}

// offerLeadership is what a leader does while its disk hangs. It transfers the
// leadership without an entry first, because its log takes none. The successor's
// cluster time may be behind then, which only makes locks last longer.
func (r *Replica) offerLeadership() {
	if !r.disk.outlastsElection(r.ticks) && !r.disk.lagsAlone(r.ticks) {
		return
	}
	if r.disk.beginOffer(r.ticks) {
		if to := r.successor(); to != 0 {
			r.raw.TransferLeader(to)
			return
		}
	}
	r.disk.checkOffer(r.ticks, r.raw.BasicStatus().LeadTransferee != 0)
}

// failOver is what a follower does while its disk hangs. It cannot see proposals
// applied, and cannot serve reads. So it fails those calls, and they try elsewhere.
func (r *Replica) failOver() {
	r.failProposals()
	r.dispatch(r.reads.takeAll())
	// raft gets no ticks now. So it would believe in a dead leader for ever, and
	// refuse its vote to others.
	if r.lead != 0 && r.links.silence(r.lead, r.ticks) > r.cfg.ElectionTicks {
		_ = r.raw.ForgetLeader() // never fails on a follower
		r.refresh()
	}
}

// tellTerm ends the leadership of an older term. raft's own answer would wait for the disk.
// Until the next election, this member has no leader to pass commands on to. The answer
// promises nothing, so the term need not be on disk.
func (r *Replica) tellTerm(leader uint64) {
	r.send(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: new(r.cfg.Self), To: &leader, Term: new(r.term)})
}
