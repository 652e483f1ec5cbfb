package replica

import "cmp"

// leadership is how far this member has come as the leader of its term.
//
// An elected leader first applies what earlier leaders left, up to raft's no-op. Then
// it is starting: it proposes the term's first entry, from which later leaders count
// time. When that entry is applied, it is serving. A leader whose process was paused
// is starting again, until one more entry is applied.
type leadership struct {
	stage leaderStage
	start startEntry
	since int // the tick at which it began to serve in this term

	restarts int // how often it has started again since it last served

	stampWanted bool // an entry is wanted, although no call waits

	// A promotion survives a power cut when a majority has on disk that it is committed.
	// Every entry that is proposed after it was applied tells them.
	promoted uint64 // the index of the last promotion that this member has applied as leader
	settled  uint64 // the same, as of the proposal of the last applied batch

	handingOver bool     // the leadership is to go to another member
	target      uint64   // to which; 0 means the one that has most of the log
	enough      uint64   // members that have the log up to this index count as equals; 0 means none do
	transferee  uint64   // the member that raft has been told of; 0 before that
	asked       []uint64 // the members that have not taken this hand-over
	tried       uint64   // the last transferee of this term. With a slow disk, it asks for votes after raft has given up
	triedAt     int      // the tick at which raft was told of it

	commit  uint64 // the commit index at the last tick
	stalled int    // for how many ticks an entry has waited, and none was committed
	offered bool   // the leadership was offered because of that
}

type leaderStage uint8

const (
	leaderNone     leaderStage = iota // not leader, or the no-op is not applied
	leaderStarting                    // answers nothing
	leaderServing                     // proposes and answers
)

// startEntry is the entry that a starting leader waits for.
type startEntry struct {
	number   uint64 // counts the starts: only the entry of the last one counts
	ofTerm   bool   // it is the first entry of the term
	proposed bool
}

func (l *leadership) serving() bool { return l.stage == leaderServing }

// servesAndStays reports whether this member serves as the leader, and is not handing over.
func (l *leadership) servesAndStays() bool { return l.serving() && !l.handingOver }

// servesReads reports whether reads may be answered. After a promotion they wait for one
// entry: nobody must rely on a new voter that a power cut can take back.
func (l *leadership) servesReads() bool { return l.serving() && l.settled == l.promoted }

// mustPropose reports whether the entry that ends the start is not proposed yet.
func (l *leadership) mustPropose() bool { return l.stage == leaderStarting && !l.start.proposed }

// begin makes the leader wait for an entry before it answers anything.
func (l *leadership) begin(ofTerm bool) {
	l.stage, l.start = leaderStarting, startEntry{number: l.start.number + 1, ofTerm: ofTerm}
}

// paused takes the news that local time has jumped. It reports whether the leader
// starts again because of that.
func (l *leadership) paused() bool {
	if l.stage == leaderNone || l.start.ofTerm && !l.start.proposed {
		return false // the term's first entry is still to be stamped, and will do
	}
	l.begin(false)
	l.restarts++
	return true
}

// label writes into a batch what it means for the leadership.
func (l *leadership) label(b *batch) {
	b.handsOver, b.settles = l.handingOver, l.promoted
	if l.mustPropose() {
		b.starts, b.entry.First = l.start.number, l.start.ofTerm
	}
}

// proposed notes that raft has taken a batch.
func (l *leadership) proposed() {
	l.stampWanted = false
	if l.stage == leaderStarting {
		l.start.proposed = true
	}
}

// applied notes that a batch of this term is applied.
func (l *leadership) applied(b *batch, tick int) {
	l.settled = b.settles
	if b.starts == l.start.number && l.stage == leaderStarting {
		l.since = cmp.Or(l.since, tick) // a start after a pause does not make the leader new again
		l.stage, l.start.ofTerm = leaderServing, false
		l.restarts = 0
	}
}

// wantStamp asks for an entry, so that other members learn the cluster time.
func (l *leadership) wantStamp() { l.stampWanted = l.stampWanted || l.serving() }

// lateSuccessor is the member whose hand-over may be what ends this leadership, or 0. A hand-over
// that began more than stallTimeouts ago is not.
func (l *leadership) lateSuccessor(tick, electionTicks int) uint64 {
	if tick-l.triedAt > stallTimeouts*electionTicks {
		return 0
	}
	return l.tried
}

// mayAskSuccessor reports whether a hand-over goes on, and waits for no member. A member that was
// asked may campaign already: a second one would split the votes.
func (l *leadership) mayAskSuccessor() bool { return l.handingOver && l.transferee == 0 }

func (l *leadership) endHandOver() {
	l.handingOver, l.target, l.enough, l.transferee, l.asked = false, 0, 0, 0, nil
}

func (l *leadership) stepDown() { *l = leadership{start: startEntry{number: l.start.number}} }
