package replica

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/raftlock/raftlock/internal/model/membership"
)

// The way of membership requests: from the plan into the log, and from there to the roster.

// promoteBehind is how many entries a learner may always lack when it is promoted. So few are
// on their way to it already.
const promoteBehind = 256

// processChanges takes the next step for the requests that wait.
func (r *Replica) processChanges() {
	ch := &r.changes
	if !ch.dirty {
		return
	}
	ch.dirty = false
	if c := ch.handing; c != nil && !r.leader.handingOver {
		ch.handing = nil
		r.answer(c, Reply{Failure: notNow("the leadership transfer timed out: %s is still the leader", r.roster.NameOf(r.cfg.Self))})
	}
	if r.mayChange() {
		r.promoteLearner() // first, or requests that keep coming would starve it
	}
	// A new leader's own removal comes last. A hand-over would make the other removals begin
	// again, and two members that are to go could pass the leadership back and forth for ever.
	// Later it takes its turn, or requests that keep coming would starve it.
	self, early := r.roster.NameOf(r.cfg.Self), r.ticks-r.leader.since <= stallTimeouts*r.cfg.ElectionTicks
	othersFirst := early && slices.ContainsFunc(ch.waiting, func(c *Call) bool { return c.Change.Vacates() && c.Change.Change.Name != self })
	for _, c := range ch.takeWaiting() {
		switch {
		case r.givenUp(c):
			r.abandon(c)
		case r.fulfilsTransfer(c):
			r.answer(c, Reply{}) // at once: before its turn, another request could take the leadership away again
		case othersFirst && c.Change.Vacates() && c.Change.Change.Name == self:
			ch.waiting = append(ch.waiting, c)
		case !r.mayChange() || !r.process(c):
			ch.waiting = append(ch.waiting, c)
		}
	}
}

// fulfilsTransfer reports whether a request asks for this member as the leader, and it is that.
func (r *Replica) fulfilsTransfer(c *Call) bool {
	m := r.roster.Find(c.Change.Transfer)
	asksForSelf := m != nil && m.Node == r.cfg.Self
	return asksForSelf && r.leader.servesAndStays()
}

// mayChange reports whether a change may be proposed now. Only a leader that serves knows which
// earlier changes are committed, and raft takes one change at a time.
func (r *Replica) mayChange() bool {
	changeInFlight := r.changes.flight != nil
	return r.leader.servesAndStays() && !r.proposals.refused && !changeInFlight
}

// process takes the next step for one request. False means that the request waits on.
func (r *Replica) process(c *Call) bool {
	plan := planner{
		roster: r.roster, self: r.cfg.Self, links: &r.links, tick: r.ticks, behind: r.behind(), untested: r.untested(c),
		isNew:   r.ticks-r.leader.since <= r.cfg.ElectionTicks,
		isEarly: r.now.Sub(c.since) <= min(2*time.Duration(r.cfg.ElectionTicks)*r.cfg.Tick, r.requestTimeout/2), // refuse in time
	}
	switch next := plan.next(c.Change); {
	case next.action == doWait:
		return false
	case next.action == doTransfer && plan.isNew && r.term == r.handedTerm:
		// The request that has made this member the leader may still be on its way here. If
		// it came too late, two requests could pass the leadership back and forth for ever.
		return false
	case next.action == doTransfer && plan.isNew && r.hasLost(next.target):
		r.answer(c, Reply{Failure: notNow("a leadership transfer has just failed, so %s is still the leader: try again", r.roster.NameOf(r.cfg.Self))})
	case next.action == doNothing, next.action == doRefuse:
		r.answer(c, Reply{Failure: next.refusal})
	case !c.take():
		r.abandon(c)
	case next.action == doTransfer: // the request follows the leadership
		c.stage, r.changes.handing, r.leader.target = stageProposed, c, next.target
		r.HandOver()
		r.changes.dirty = !r.leader.handingOver // nobody can take it
	case r.proposeChange(&next.change, c):
		c.stage = stageProposed
	default:
		c.untake()
		return false
	}
	return true
}

// hasLost reports whether this member was elected in place of a successor that is still up.
// That one may reach no majority, and each try would cost an election. A target of 0 means any.
// After a long time without a leader, the failed hand-over says nothing any more.
func (r *Replica) hasLost(target uint64) bool {
	successor := r.changes.handedTo
	failedLately := r.ticks-r.changes.handedAt <= stallTimeouts*r.cfg.ElectionTicks
	fitsTarget := target == 0 || target == successor
	return failedLately && fitsTarget && r.links.reaches(successor, r.ticks)
}

// behind returns the members that lack entries which were committed long ago. A member that
// has confirmed no entry is behind, too: a restarted leader knows no old commit index.
func (r *Replica) behind() map[uint64]bool {
	nodes := map[uint64]bool{}
	r.raw.WithProgress(func(node uint64, _ raft.ProgressType, pr tracker.Progress) {
		nodes[node] = pr.Match == 0 || pr.Match < r.changes.older
	})
	return nodes
}

// untested returns the members that have written nothing since a removal came up in this
// term. It asks for an entry: in an idle cluster, nothing else shows that a disk hangs.
func (r *Replica) untested(c *Call) map[uint64]bool {
	if !c.Change.Vacates() {
		return nil
	}
	if c.probed != r.term { // the probe of an earlier term may be overwritten, or long ago
		c.probed = r.term
		c.probe = r.applied + uint64(len(r.proposals.flight)) + 1 // those in flight may be written already
		r.leader.wantStamp()
	}
	nodes := map[uint64]bool{}
	r.raw.WithProgress(func(node uint64, _ raft.ProgressType, pr tracker.Progress) { nodes[node] = pr.Match < c.probe })
	return nodes
}

// proposeChange puts a change into the log. asker is nil if nobody asked for it.
func (r *Replica) proposeChange(next *membership.Change, asker *Call) bool {
	if !r.mayChangeVoters(next) {
		return false
	}
	if err := r.raw.ProposeConfChange(next.ConfChange()); err != nil {
		if !errors.Is(err, raft.ErrProposalDropped) {
			r.cfg.Logger.Warn("failed to propose a membership change", "error", err)
		}
		r.proposals.refused = true
		return false
	}
	r.changes.flight = &proposedChange{term: r.term, call: asker}
	return true
}

// promoteLearner makes a voter of a learner that has caught up. Nobody has to ask for it.
// Of several, it takes the one with the lowest id.
func (r *Replica) promoteLearner() {
	var ready uint64
	r.raw.WithProgress(func(node uint64, kind raft.ProgressType, pr tracker.Progress) {
		if kind != raft.ProgressTypeLearner || !r.hasCaughtUp(&pr) || !r.links.reaches(node, r.ticks) {
			return
		}
		isLowest := ready == 0 || node < ready
		if isLowest && !r.changes.vacates(r.roster.NameOf(node)) {
			ready = node
		}
	})
	if m := r.roster.ByNode(ready); m != nil && !m.Voter {
		r.proposeChange(&membership.Change{Kind: membership.Promote, Name: m.Name, Since: m.Since, Node: m.Node}, nil)
	}
}

// hasCaughtUp reports whether a learner has enough of the log to vote.
//
// A learner whose disk hangs may lack only a few entries, and its vote could stop the cluster.
// So it must have written the last change of the members, and what was committed long ago.
func (r *Replica) hasCaughtUp(pr *tracker.Progress) bool {
	replicates := pr.State == tracker.StateReplicate
	keepsWriting := pr.Match >= max(r.roster.Index, r.changes.older)
	isClose := r.changes.isClose(pr.Match, r.commit, r.ticks, r.cfg.ElectionTicks)
	return replicates && keepsWriting && isClose
}

// applyChange applies an entry that changes the members. asker is the call at this
// member that asked for it, or nil.
func (r *Replica) applyChange(e *raftpb.Entry, asker *Call) error {
	c, cc, err := membership.ChangeIn(e)
	if err != nil {
		return err
	}
	r.changes.dirty = true
	next, err := r.roster.Apply(&c, e.GetIndex())
	if err != nil {
		r.cfg.Logger.Warn("ignored an invalid membership change", "error", err)
		r.dispatch(retryChange(asker))
		return nil
	}
	r.conf = r.raw.ApplyConfChange(cc)
	if r.leads() && r.roster.Voters() > 1 && next.Voters() == 1 {
		r.dispatch(r.reads.takeAll()) // ask again: raft confirms a waiting read only when a peer answers
	}
	r.roster = next
	r.hurryNotices()
	if c.Kind == membership.Bind {
		r.log.floor = next.Index
	}
	if e.GetIndex() > r.snapshots.policy.replay { // else it is from before this start
		r.cfg.Logger.Info(c.Describe(), "changed", c.Name, "address", c.Address, "index", e.GetIndex())
	}
	// With the next entry, a majority has on disk that this one is committed. An idle
	// cluster would forget it in a power cut, and need its old majority again.
	r.leader.stampWanted = r.leader.stampWanted || r.leader.stage != leaderNone
	if c.Kind == membership.Promote && r.leader.stage != leaderNone {
		r.leader.promoted = e.GetIndex()
	}
	if c.Kind == membership.Remove {
		r.out.Removed = append(r.out.Removed, c.Name)
	}
	if c.Kind == membership.Demote {
		r.dispatch(retryChange(asker)) // the removal follows
	} else if asker != nil {
		r.answer(asker, Reply{})
	}
	if c.Kind == membership.Remove || c.Kind == membership.Replace {
		r.dropStream(c.Node, r.links.calls[c.Node].in) // no answer reaches it after this turn
	}
	if c.Node == r.cfg.Self && r.KnownMembers().ByNode(c.Node) == nil { // a newcomer may have taken its place again since
		return r.removed(c.Kind == membership.Replace)
	}
	return nil
}

// removedStay is for how many election timeouts a leader stays after its own removal.
const removedStay = 4

// removed ends this member, which has applied its own removal. Without Demote, it may have
// been elected meanwhile. Then only it knows of the commit, and the others may need its vote
// until they hear of it. So it stays for a while, and raft makes it a follower.
func (r *Replica) removed(placeKept bool) error {
	r.endErr = fmt.Errorf("%w, %s", membership.Removed(placeKept), membership.RemovedRemedy)
	if !r.leads() {
		return r.endErr
	}
	r.endTick = r.ticks + removedStay*r.cfg.ElectionTicks
	return nil
}

// forgetFormerMembers drops what is known about nodes that this member no longer talks to. It
// comes with every tick, because their messages and streams outlast their removal.
func (r *Replica) forgetFormerMembers() {
	members := r.KnownMembers()
	keepMembers(r.links.heard, members)
	keepMembers(r.snapshots.failures, members)
	keepMembers(r.snapshots.unreadable, members)
	keepMembers(r.notices.peers, members)
}

func keepMembers[V any](byNode map[uint64]V, members *membership.Roster) {
	maps.DeleteFunc(byNode, func(node uint64, _ V) bool { return members.ByNode(node) == nil })
}

// KnownMembers is whom this member talks to: the members by its own log, or by a peer
// whose log is further.
func (r *Replica) KnownMembers() *membership.Roster {
	if r.told != nil && r.told.Index > r.roster.Index {
		return r.told
	}
	return r.roster
}

// NameOf is a node's name, also if only a peer has told of it; "" if it is unknown.
func (r *Replica) NameOf(node uint64) string {
	return cmp.Or(r.roster.NameOf(node), r.KnownMembers().NameOf(node))
}

// LearnMembers takes the members as a peer knows them, and reports whether that is news.
// The leader may be a member that this member's own log does not name yet.
func (r *Replica) LearnMembers(told *membership.Roster) bool {
	if told.Index <= r.KnownMembers().Index {
		return false
	}
	r.told = told
	return true
}
