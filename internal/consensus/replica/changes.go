package replica

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/call/failure"
)

// changes holds a leader's membership requests. It makes one change at a time: raft would
// turn a second change into an empty entry. A request is looked at again and again, until
// it is fulfilled or refused.
type changes struct {
	waiting []*Call
	flight  *proposedChange
	handing *Call // the request for which the leadership is being transferred
	dirty   bool  // something has happened that may matter to those that wait

	// handedTo is the successor for which this member has stepped down. It is 0 again when
	// another member leads.
	handedTo uint64
	handedAt int // the tick at which it stepped down

	// Two earlier commit indexes. A member that lacks the older one does not keep up.
	older, newer uint64
	notedAt      int // the tick at which newer was the commit index
}

// noteCommit remembers the commit index once in two election timeouts. That is how long a
// write may take before the disk counts as hanging.
func (ch *changes) noteCommit(commit uint64, tick, electionTicks int) {
	if tick%(2*electionTicks) == 0 {
		ch.older, ch.newer, ch.notedAt = ch.newer, commit, tick
	}
}

// isClose reports whether a learner with the log up to match is close enough to vote. In a busy
// cluster, a slower disk always lacks many entries. There it is enough to have what was
// committed at most one election timeout ago.
func (ch *changes) isClose(match, commit uint64, tick, electionTicks int) bool {
	lacksFew := match+promoteBehind >= commit
	clusterIsBusy := ch.newer > ch.older+promoteBehind
	hasRecentCommit := tick-ch.notedAt <= electionTicks && match >= ch.newer
	return lacksFew || (clusterIsBusy && hasRecentCommit)
}

// noteAnswer has the requests that wait looked at again when a member has written.
func (ch *changes) noteAnswer(m *raftpb.Message) {
	if len(ch.waiting) > 0 && m.GetType() == raftpb.MsgAppResp {
		ch.dirty = true
	}
}

// proposedChange is a change that is not applied yet.
type proposedChange struct {
	term, index uint64 // index is 0 until raft has assigned one
	call        *Call  // nil if nobody asked for it
}

func (ch *changes) add(c *Call) {
	c.stage = stageQueued
	ch.waiting = append(ch.waiting, c)
	ch.dirty = true
}

func (ch *changes) takeWaiting() (waiting []*Call) {
	waiting, ch.waiting = ch.waiting, nil
	return waiting
}

// vacates reports whether a request waits to remove or replace a member.
func (ch *changes) vacates(name string) bool {
	return slices.ContainsFunc(ch.waiting, func(c *Call) bool { return c.Change.Vacates() && c.Change.Change.Name == name })
}

func (ch *changes) idle() bool { return len(ch.waiting) == 0 && ch.flight == nil && ch.handing == nil }

// placed notes the index that raft gave to the proposed change. If raft did not like
// the change, the entry is empty.
func (ch *changes) placed(entries []*raftpb.Entry) {
	for _, e := range entries {
		f := ch.flight
		if f == nil || f.index != 0 {
			return
		}
		if f.term == e.GetTerm() && (e.GetType() == raftpb.EntryConfChangeV2 || len(e.GetData()) == 0) {
			f.index = e.GetIndex()
		}
	}
}

// settle reports whether an applied entry is the proposed change, and who asked for it.
// If the entry shows that the change was overwritten, its call is in exits.
func (ch *changes) settle(index, term uint64) (asker *Call, mine bool, exits []exit) {
	f := ch.flight
	if f == nil {
		return nil, false, nil
	}
	isTheChange := term == f.term && index == f.index
	wasOverwritten := term > f.term // terms never fall along the log, so the change cannot follow this entry
	if !isTheChange && !wasOverwritten {
		return nil, false, nil
	}
	ch.flight, ch.dirty = nil, true
	if isTheChange {
		return f.call, true, nil
	}
	return nil, false, retryChange(f.call)
}

// retryChange routes a request again, for its next step. It does nothing if c is nil, or
// was answered meanwhile.
func retryChange(c *Call) []exit {
	if c == nil || c.stage != stageProposed {
		return nil
	}
	return []exit{retry(c)}
}

// skipTo ends a proposed change up to an index that a snapshot has replaced.
func (ch *changes) skipTo(index uint64) (exits []exit) {
	ch.dirty = true
	f := ch.flight
	if f == nil || f.index > index {
		return nil
	}
	ch.flight = nil
	if f.call == nil {
		return nil
	}
	return failProposed(nil, []*Call{f.call}, failure.LeaderLost)
}

// stepDown returns the requests for the next leader.
func (ch *changes) stepDown() []exit {
	if f := ch.flight; f != nil && f.call != nil && f.call.from != 0 {
		// This member would not hear that the caller leaves, and may lead again. If a further
		// step is wanted, the caller's member asks for it.
		f.call.state.Store(callLeft)
	}
	exits := retryChange(ch.handing)
	ch.handing = nil
	return append(exits, failAll(ch.takeWaiting(), nil)...)
}

// expire ends the requests whose time is up while their step is under way.
func (ch *changes) expire(m moment) []exit {
	ch.dirty = true
	exits := m.failOverdue(nil, ch.underWay(), failure.TimedOut)
	if ch.handing != nil && m.overdue(ch.handing) {
		ch.handing = nil
	}
	return exits
}

// failUnderWay ends the requests for which a step was taken. It may still take effect.
func (ch *changes) failUnderWay(f *failure.Failure) []exit {
	return failProposed(nil, ch.underWay(), f)
}

func (ch *changes) close() []exit {
	return append(ch.failUnderWay(failure.MemberClosed), failAll(ch.waiting, failure.MemberGone)...)
}

// underWay lists the requests for which a step was taken.
func (ch *changes) underWay() (calls []*Call) {
	if ch.handing != nil {
		calls = append(calls, ch.handing)
	}
	if ch.flight != nil && ch.flight.call != nil {
		calls = append(calls, ch.flight.call)
	}
	return calls
}
