package replica

import (
	"github.com/raftlock/raftlock/internal/model/command"
)

// intake bounds the calls that are under way, and keeps those that wait for a leader.
type intake struct {
	load [lanes]load
	held []*Call
}

// lane is what a call counts against. Overload in one lane does not touch the others.
type lane uint8

const (
	laneNormal      lane = iota // acquires, enqueues, listings
	laneAgain                   // repeated acquires, which may claim a wait or a grant; cancels
	laneLooks                   // reads of one lock
	laneWithdrawals             // withdrawals; see minWithdrawals
	laneUrgent                  // renewals, releases
	laneChanges                 // changes of the members, and the reads of the index before them
	laneUnheard                 // requests to end grants whose callers have gone
	laneEnds                    // reads of the ends of new grants; the rounds of reads of other members
	laneNone                    // the replica's own calls; no limit
	lanes
)

// load is what is under way in a lane.
type load struct{ calls, bytes int }

// maxPendingBytes bounds the commands of a lane: each may carry 10 kB of metadata.
const maxPendingBytes = 64 << 20

// minWithdrawals is the room for withdrawals under a smaller Limits.Pending. A caller repeats
// a refused one for only a few seconds. Then its grant stays for the TTL.
const minWithdrawals = 4096

// minChanges is the same for changes of the members. Each list of the members takes a place
// there, too. So a program that polls could keep a new member out.
const minChanges = 256

// Withdrawals is how many withdrawals may be under way.
func (l *Limits) Withdrawals() int { return max(l.Pending, minWithdrawals) }

// add counts a call in, or out with a sign of -1.
func (l *load) add(c *Call, sign int) {
	l.calls += sign
	l.bytes += sign * c.Cmd.Size()
}

func (l *load) full(limit int) bool { return l.calls >= limit || l.bytes >= maxPendingBytes }

func laneOf(c *Call) lane {
	switch c.Cmd.Kind {
	case command.Acquire, command.Enqueue:
		if c.Cmd.Attempt > 1 {
			return laneAgain
		}
		return laneNormal
	case command.Withdraw:
		return laneWithdrawals
	case command.Cancel, command.Abandon:
		return laneAgain // thousands come at once when callers give up, and wait behind acquires
	case command.Release, command.Renew:
		return laneUrgent
	case command.Detach:
		return laneUnheard // there may be one for each acquire
	}
	switch c.Read {
	case readNone:
		return laneChanges
	case ReadTable:
		return laneNormal
	case ReadProbe:
		return laneNone
	}
	if c.Read == ReadEnd || c.from != 0 { // another member's round may have such a read
		return laneEnds
	}
	if c.Read == ReadIndex {
		return laneChanges
	}
	return laneLooks
}

// admit counts a call in. False means that its lane is full.
func (in *intake) admit(c *Call, limits *Limits) bool {
	if c.lane == laneNone {
		return true
	}
	limit := limits.Pending
	if c.lane == laneUnheard || c.lane == laneEnds {
		limit = max(limit, limits.Locks) // one for each grant: nobody repeats a refused one
	}
	if c.lane == laneWithdrawals {
		limit = limits.Withdrawals()
	}
	if c.lane == laneChanges {
		limit = max(limit, minChanges)
	}
	load := &in.load[c.lane]
	if load.full(limit) {
		return false
	}
	load.add(c, 1)
	return true
}

// uncount counts a call out: it is answered, or it waits in a lock's queue.
func (in *intake) uncount(c *Call) {
	switch c.stage {
	case stageHeld, stageQueued, stageProposed, stageForwarded, stageParted:
		if c.lane != laneNone {
			in.load[c.lane].add(c, -1)
		}
	}
}

// pending is how many calls count, in all lanes.
func (in *intake) pending() (calls int) {
	for i := range in.load {
		calls += in.load[i].calls
	}
	return calls
}

// hold keeps a call until there is a leader.
func (in *intake) hold(c *Call) {
	c.stage = stageHeld
	in.held = append(in.held, c)
}

func (in *intake) takeHeld() (held []*Call) {
	held, in.held = in.held, nil
	return held
}
