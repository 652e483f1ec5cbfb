package replica

import (
	"slices"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
)

// ReadKind says what a read answers with.
type ReadKind uint8

const (
	readNone  ReadKind = iota // the call is no read
	ReadIndex                 // how far a member must have applied, and the cluster time
	ReadProbe                 // the same, asked by the member itself: no limit or timeout applies
	ReadLock                  // one lock
	ReadEnd                   // the same, for a call that has its grant and must tell when it ends
	ReadTable                 // a view of the table, to be scanned by the caller
)

// reads holds linearizable reads. They are served in rounds.
//
// A leader's round asks a quorum whether it still leads (raft's ReadIndex). A follower's
// round asks the leader for the index and the cluster time. The round is served when that
// index is applied. There is no lease: a paused leader must not answer from the past.
type reads struct {
	queue  []*Call
	rounds []*readRound // oldest first

	visited   int  // the holders that the reads of this turn have visited
	postponed bool // a read waits for the next turn
}

type readRound struct {
	id        uint64 // raft's context, or the number of the question to the leader
	calls     []*Call
	confirmed bool
	index     uint64
	now       command.Time // the leader's cluster time
	begun     int          // the tick
}

// maxReadRounds is how many rounds may be unconfirmed at once. More would not answer
// sooner, and each costs a heartbeat to every member.
const maxReadRounds = 2

// maxVisits is how many holders the reads of one turn may visit: about 2 ms of work.
// Without a bound, many reads of a large shared lock would delay heartbeats and renewals.
const maxVisits = 50_000

func (rd *reads) beginTurn() { rd.visited, rd.postponed = 0, false }

// afford counts a read that visits so many holders. False means that it must wait for a
// later turn. The first read of a turn never waits, nor does one that visits none.
func (rd *reads) afford(visits int) bool {
	visits = min(visits, maxVisits)
	if rd.visited+visits > maxVisits {
		rd.postponed = true
		return false
	}
	rd.visited += visits
	return true
}

func (rd *reads) add(c *Call) {
	c.stage = stageQueued
	rd.queue = append(rd.queue, c)
}

func (rd *reads) mayStart() bool {
	if len(rd.queue) == 0 {
		return false
	}
	unconfirmed := 0
	for _, round := range rd.rounds {
		if !round.confirmed {
			unconfirmed++
		}
	}
	return unconfirmed < maxReadRounds
}

// start makes a round of the reads that wait; the caller gives it its id. It also
// returns the calls that were given up. If those are all, the round is nil.
func (rd *reads) start(m moment) (round *readRound, late []*Call) {
	round = &readRound{begun: m.ticks}
	for _, c := range rd.queue {
		if m.tooLate(c) || !c.take() {
			late = append(late, c)
			continue
		}
		c.stage = stageProposed
		round.calls = append(round.calls, c)
	}
	rd.queue = shift(rd.queue, len(rd.queue))
	if len(round.calls) == 0 {
		return nil, late
	}
	rd.rounds = append(rd.rounds, round)
	return round, late
}

// confirm notes the answer to a round. It also holds for older rounds: their reads came before
// the question. So they are not overtaken if their own answers are lost.
func (rd *reads) confirm(id, index uint64, now command.Time) {
	last := slices.Index(rd.rounds, rd.unconfirmed(id))
	for _, round := range rd.rounds[:last+1] {
		if !round.confirmed {
			round.confirmed, round.index, round.now = true, index, now
		}
	}
}

// refuse notes that the leader did not answer a round. The next tick asks again.
func (rd *reads) refuse(id uint64, m moment, electionTicks int) {
	if round := rd.unconfirmed(id); round != nil {
		round.begun = m.ticks - electionTicks - 1
	}
}

func (rd *reads) unconfirmed(id uint64) *readRound {
	for _, round := range rd.rounds {
		if round.id == id && !round.confirmed {
			return round
		}
	}
	return nil
}

// next returns a round that can be served now, or nil.
func (rd *reads) next(applied uint64) *readRound {
	for i, round := range rd.rounds {
		if round.confirmed && round.index <= applied {
			rd.rounds = slices.Delete(rd.rounds, i, i+1)
			return round
		}
	}
	return nil
}

// putBack takes back rounds of next that still have calls. They are served first.
func (rd *reads) putBack(rounds []*readRound) { rd.rounds = slices.Insert(rd.rounds, 0, rounds...) }

// expire ends the reads whose time is up. It also sees to rounds without an answer after
// an election timeout. If mayRepeat, it returns their ids, to ask again: the
// first answer may only be late, and is still good. Otherwise all reads are routed again.
func (rd *reads) expire(m moment, electionTicks int, mayRepeat bool) (repeat []uint64, exits []exit) {
	stale := false
	for _, round := range rd.rounds {
		late := !round.confirmed && m.ticks-round.begun > electionTicks
		switch {
		case late && mayRepeat && round.callersCanWait(m):
			round.begun = m.ticks
			repeat = append(repeat, round.id)
		case late:
			stale = true
		}
		round.calls = slices.DeleteFunc(round.calls, func(c *Call) bool {
			overdue := m.overdue(c)
			if overdue {
				exits = append(exits, exit{c, failure.ReadTimedOut})
			}
			return overdue
		})
	}
	// A member that does not catch up would keep these for ever.
	rd.rounds = slices.DeleteFunc(rd.rounds, func(round *readRound) bool { return round.confirmed && len(round.calls) == 0 })
	if stale {
		exits = append(exits, rd.takeAll()...)
	}
	return repeat, exits
}

// callersCanWait reports whether a round still has calls, and none of them has run out of patience.
func (round *readRound) callersCanWait(m moment) bool {
	return len(round.calls) > 0 && !slices.ContainsFunc(round.calls, m.tooLate)
}

// expireEnds ends the reads of new grants whose round began more than limit ticks ago, and waits
// for entries. Their TTLs are running, and their callers can ask the leader instead.
func (rd *reads) expireEnds(m moment, applied uint64, limit int) (exits []exit) {
	for _, round := range rd.rounds {
		if round.index <= applied || m.ticks-round.begun <= limit {
			continue
		}
		round.calls = slices.DeleteFunc(round.calls, func(c *Call) bool {
			if c.Read == ReadEnd {
				exits = append(exits, exit{c, failure.ReadTimedOut})
			}
			return c.Read == ReadEnd
		})
	}
	return exits
}

// takeAll returns all reads, to be routed again. A read may always be repeated.
func (rd *reads) takeAll() (exits []exit) {
	for _, round := range rd.rounds {
		for _, c := range round.calls {
			exits = append(exits, retry(c))
		}
	}
	exits = append(exits, failAll(rd.queue, nil)...)
	*rd = reads{}
	return exits
}

func (rd *reads) dropLate(m moment) []*Call { return dropIf(&rd.queue, nil, m.givenUp) }

func (rd *reads) close() (exits []exit) {
	for _, round := range rd.rounds {
		exits = append(exits, failAll(round.calls, failure.MemberGone)...)
	}
	return append(exits, failAll(rd.queue, failure.MemberGone)...)
}
