package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
)

// forwards holds a follower's calls on their way to the leader, until the answer comes.
type forwards struct {
	queue [lanes][]*Call   // until the leader has room for them
	calls map[uint64]*Call // those in sent, by number
	away  map[uint64]*Call // those that wait in a lock's queue: too many to visit at each tick
	sent  [lanes]load      // what the leader has neither answered nor queued
	// left are the calls in sent whose callers have gone. They are still on their way, and
	// renewals wait behind them. So they keep their room until the leader answers.
	left map[uint64]*Call

	// parted were sent to a leader that was just deposed. They take no room at the next one.
	parted     map[uint64]*Call
	partedFrom uint64 // that leader
	partedAt   int    // the tick

	// last is the last number given. It begins at random, so that an answer to a call
	// from before a restart is not taken for the answer to a new one.
	last uint64
}

// How much of one lane the leader gets before it has answered. It is more than the leader
// proposes at a time. The rest waits here, where it delays nobody.
const (
	MaxSentCalls = 2 * maxInflight * maxBatchCommands
	maxSentBytes = 2 * maxInflight * maxBatchBytes
)

func newForwards(seed uint64) forwards {
	return forwards{calls: map[uint64]*Call{}, away: map[uint64]*Call{}, left: map[uint64]*Call{}, parted: map[uint64]*Call{}, last: seed}
}

// nextNumber numbers a call or a round of reads. The leader keeps both in one map.
func (f *forwards) nextNumber() uint64 {
	f.last++
	return f.last
}

func (f *forwards) add(c *Call) {
	c.stage = stageQueued
	f.queue[c.lane] = append(f.queue[c.lane], c)
}

// send puts as many calls into out as the leader has room for.
func (f *forwards) send(leader, term uint64, now time.Time, out *Output) (exits []exit) {
	for lane, queue := range f.queue {
		taken, sent := 0, &f.sent[lane]
		for ; taken < len(queue) && sent.calls < MaxSentCalls && sent.bytes < maxSentBytes; taken++ {
			c := queue[taken]
			if !c.take() {
				exits = append(exits, exit{c, failure.NotProposed})
				continue
			}
			c.chargeHold(now)
			c.id, c.stage = f.nextNumber(), stageForwarded
			c.arrived = now // it may have been held; what a grant has left counts from here
			f.calls[c.id] = c
			sent.add(c, 1)
			m := frame.Forward{Kind: frame.Call, ID: c.id, Cmd: c.Cmd, Early: c.Early}
			if c.Change != nil {
				m = frame.Forward{Kind: frame.Change, ID: c.id, Change: c.Change}
			}
			if c.Forced || undoesIfLate(&m) {
				m.Term = term
			}
			out.Forwards = append(out.Forwards, Outgoing{leader, m})
		}
		f.queue[lane] = shift(queue, taken)
	}
	return exits
}

// queued notes that a call waits in a lock's queue at the leader. That makes room.
func (f *forwards) queued(c *Call) {
	f.remove(c)
	f.away[c.id], c.stage = c, stageAway
}

// find returns the open call with a number, or nil.
func (f *forwards) find(id uint64) *Call {
	return cmp.Or(f.calls[id], f.away[id], f.parted[id])
}

// remove drops a call that was sent: it has its answer, or will get none.
func (f *forwards) remove(c *Call) {
	delete(f.calls, c.id)
	delete(f.away, c.id)
	delete(f.parted, c.id)
	if c.stage == stageForwarded {
		f.sent[c.lane].add(c, -1)
	}
}

// leave drops a call that was sent, and for which nobody waits any more.
func (f *forwards) leave(c *Call) {
	delete(f.calls, c.id)
	delete(f.away, c.id)
	delete(f.parted, c.id)
	if c.stage == stageForwarded {
		f.left[c.id] = c
	}
}

// forget frees the room of a call in left: it has its answer, or will get none.
func (f *forwards) forget(id uint64) {
	if c := f.left[id]; c != nil {
		delete(f.left, id)
		f.sent[c.lane].add(c, -1)
	}
}

// takeQueued returns the calls that were not sent, to be routed again.
func (f *forwards) takeQueued() (exits []exit) {
	for lane, queue := range f.queue {
		exits = append(exits, failAll(queue, nil)...)
		f.queue[lane] = nil
	}
	return exits
}

// part keeps the calls that can wait a moment for a deposed leader. A renewal cannot: its TTL
// runs. Nor can a claim: its turn is kept for only 2 s, and its repeat costs nothing.
// The leader must hear at once that a change or a forced release has ended.
func (f *forwards) part(leader uint64, tick int) {
	f.partedFrom, f.partedAt = leader, tick
	for _, c := range f.calls {
		isUrgent := c.Cmd.Kind == command.Renew || c.Resumes
		mustEndAtOnce := c.Change != nil || c.Forced
		if !isUrgent && !mustEndAtOnce {
			f.remove(c)
			f.parted[c.id], c.stage = c, stageParted
		}
	}
}

// loseParted ends the calls that part has kept.
func (f *forwards) loseParted() []exit {
	exits := failAll(byNumber(f.parted), failure.LeaderLost)
	f.parted = map[uint64]*Call{} // frees the room of a burst
	return exits
}

// lose ends all calls at the present leader. Those that waited come back to claim their
// places. Of the others, nobody knows whether they were proposed.
func (f *forwards) lose() (exits []exit) {
	for id := range f.left {
		f.forget(id)
	}
	for _, c := range byNumber(f.calls, f.away) {
		why := failure.LeaderLost
		if c.stage == stageAway {
			why = failure.WaitInterrupted
		}
		f.remove(c)
		exits = append(exits, exit{c, why})
	}
	return exits
}

// byNumber lists calls that were sent. It sorts them: a simulation must repeat.
func byNumber(sets ...map[uint64]*Call) (calls []*Call) {
	for _, set := range sets {
		calls = slices.AppendSeq(calls, maps.Values(set))
	}
	slices.SortFunc(calls, func(a, b *Call) int { return cmp.Compare(a.id, b.id) })
	return calls
}

// expire ends the calls whose time is up. They may still be applied.
func (f *forwards) expire(m moment) (exits []exit) {
	for id, c := range f.left {
		if m.overdue(c) {
			f.forget(id)
		}
	}
	for _, c := range f.calls {
		if m.overdue(c) {
			f.remove(c)
			exits = append(exits, exit{c, failure.TimedOut})
		}
	}
	slices.SortFunc(exits, func(a, b exit) int { return cmp.Compare(a.call.id, b.call.id) })
	return exits
}

func (f *forwards) dropLate(m moment) (late []*Call) {
	for lane := range f.queue {
		late = dropIf(&f.queue[lane], late, m.givenUp)
	}
	return late
}

func (f *forwards) close() []exit {
	exits := failAll(byNumber(f.calls, f.away, f.parted), failure.MemberClosed)
	return append(exits, failAll(slices.Concat(f.queue[:]...), failure.MemberGone)...)
}
