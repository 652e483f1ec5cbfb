package replica

import (
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/pb"
)

// planner decides what a membership request needs next. It changes nothing.
type planner struct {
	roster *membership.Roster
	self   uint64
	links  *links
	tick   int
	// behind: these members may answer, but cannot help to commit. Their disks may hang.
	behind map[uint64]bool
	// untested: these members have written nothing since the request came.
	untested map[uint64]bool
	// isNew: this leader may not have heard from all members that are up.
	isNew bool
	// isEarly: a member that is behind may still finish a write that began before the request.
	isEarly bool
}

// step is what must be done next for a request.
type step struct {
	action  action
	change  membership.Change // doPropose
	target  uint64            // doTransfer; 0 means any member
	refusal *failure.Failure  // doRefuse
}

type action uint8

const (
	doNothing  action = iota // the request is fulfilled
	doRefuse                 // it cannot be fulfilled
	doWait                   // it is not known yet who is up, and can write
	doTransfer               // the leadership must go to another member
	doPropose
)

func refuse(f *failure.Failure) step { return step{action: doRefuse, refusal: f} }

func notNow(format string, args ...any) *failure.Failure {
	return failure.RefusedChange(failure.ChangeRefused, pb.ErrorCode_UNAVAILABLE, format, args...)
}

func (p *planner) next(req *membership.Request) step {
	if req.Transfer != "" {
		return p.transfer(req.Transfer)
	}
	c := req.Change
	m := p.roster.Find(c.Name)
	switch c.Kind {
	case membership.Add:
		return p.add(c, m)
	case membership.Bind:
		return p.bind(c, m)
	}
	return p.remove(c, m)
}

// maxMembers bounds the members, also those that have not come yet. Every handshake names
// them all, and each needs connections at the others. Only the leader checks it, so that
// logs with more members still apply.
const maxMembers = 24

func (p *planner) add(c membership.Change, m *membership.Member) step {
	switch {
	case m == nil && len(p.roster.Members) >= maxMembers:
		return refuse(notNow("a cluster has at most %d members: remove one first, such as one that never joined", maxMembers))
	case m == nil:
		return step{action: doPropose, change: c}
	case m.Address == c.Address:
		return step{action: doNothing}
	case m.Address == "":
		return refuse(failure.RefusedChange(failure.ChangeExists, pb.ErrorCode_INVALID_ARGUMENT, "there is a member %q already: it is one of the first members", c.Name))
	}
	return refuse(failure.RefusedChange(failure.ChangeExists, pb.ErrorCode_INVALID_ARGUMENT, "there is a member %q already, added with address %q", c.Name, m.Address))
}

func (p *planner) bind(c membership.Change, m *membership.Member) step {
	switch {
	case m == nil:
		return refuse(failure.NoSuchMember(c.Name))
	case m.Node == c.Node:
		return step{action: doNothing}
	case m.Node != 0:
		return refuse(failure.RefusedChange(failure.ChangeTaken, pb.ErrorCode_INVALID_ARGUMENT, "member %q has joined with a different data directory", c.Name))
	case c.Since != 0 && m.Since != c.Since: // it may be the one that was replaced since
		return refuse(notNow("member %q was replaced again in the meantime", c.Name))
	case !membership.ValidNode(c.Node) || p.roster.ByNode(c.Node) != nil:
		return refuse(notNow("member %q cannot have the id %x: start it with an empty data directory", c.Name, c.Node))
	}
	c.Since = m.Since
	return step{action: doPropose, change: c}
}

// remove plans a removal or a replacement.
//
// A voter becomes a learner first, and is removed by a second change. That second entry
// proves to the members that stay that the first is committed, even if a power cut takes
// their commit index. Otherwise they would wait for the removed member's vote for ever.
func (p *planner) remove(c membership.Change, m *membership.Member) step {
	if m != nil && m.Since != c.Since && c.Kind == membership.Remove {
		return refuse(failure.PlaceRenewed(c.Name))
	}
	if m == nil && c.Kind == membership.Replace {
		return refuse(failure.PlaceGone(c.Name))
	}
	if m == nil || m.Since != c.Since {
		return step{action: doNothing}
	}
	if f := p.losesQuorum(m, p.behind); f != nil {
		if p.isEarly && p.losesQuorum(m, nil) == nil {
			return step{action: doWait}
		}
		return p.unlessNew(f)
	}
	if m.Node == p.self {
		return step{action: doTransfer}
	}
	// A leader whose disk hangs is about to step down. Its successor may reach other members.
	if m.Voter && (!p.othersWrite(m) || p.untested[p.self]) {
		return step{action: doWait} // until they write, others are behind, or the leader steps down
	}
	c.Node = m.Node
	if m.Voter {
		c.Kind = membership.Demote
	}
	return step{action: doPropose, change: c}
}

func (p *planner) transfer(to string) step {
	m := p.roster.Find(to)
	switch {
	case m == nil:
		return refuse(failure.NoSuchMember(to))
	case m.Node == p.self:
		return step{action: doNothing}
	case !m.Voter:
		return refuse(notNow("member %q does not vote, and cannot lead", to))
	case !p.links.reaches(m.Node, p.tick):
		return p.unlessNew(notNow("member %q cannot be reached by the leader", to))
	}
	return step{action: doTransfer, target: m.Node}
}

// unlessNew refuses a request because members are down. A new leader waits instead.
func (p *planner) unlessNew(f *failure.Failure) step {
	if p.isNew {
		return step{action: doWait}
	}
	return refuse(f)
}

// losesQuorum refuses to remove a member if no majority of the others is up, and not behind.
func (p *planner) losesQuorum(gone *membership.Member, behind map[uint64]bool) *failure.Failure {
	if !gone.Voter {
		return nil
	}
	left, here := 0, 0
	for i := range p.roster.Members {
		m := &p.roster.Members[i]
		if !m.Voter || m.Node == gone.Node {
			continue
		}
		left++
		if m.Node == p.self || p.links.reaches(m.Node, p.tick) && !behind[m.Node] {
			here++
		}
	}
	if left == 0 {
		return notNow("member %q is the only voter: add another one first", gone.Name)
	}
	if here <= left/2 {
		return notNow("without member %q, only %d of %d voters are reachable and up to date, which is not a quorum: restart the others first", gone.Name, here, left)
	}
	return nil
}

// othersWrite reports whether a majority of the other voters has written since the request came.
func (p *planner) othersWrite(gone *membership.Member) bool {
	written := 0
	for i := range p.roster.Members {
		if m := &p.roster.Members[i]; m.Voter && m.Node != gone.Node && !p.untested[m.Node] {
			written++
		}
	}
	return written > (p.roster.Voters()-1)/2
}
