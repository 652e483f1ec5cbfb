package replica

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
)

// Group commit: all calls that wait become one raft entry. That costs one write, one
// fsync, and one message to each peer.
const (
	maxBatchCommands = 1024
	maxBatchBytes    = 256 << 10
	maxInflight      = 8 // batches

	// maxCommandBytes bounds one command within its limits, generously.
	maxCommandBytes = 16 << 10
	// fullBatchBytes is the size at which a batch takes no more commands.
	fullBatchBytes = maxBatchBytes - maxCommandBytes
	// maxBatchGrowth bounds the bytes that a batch adds to the table. Beyond its texts, a
	// waiter with all its metadata counts under 2 KiB there.
	maxBatchGrowth = maxBatchBytes + maxBatchCommands*(2<<10)
)

// proposals holds a leader's commands from their arrival until their entry is applied.
type proposals struct {
	first  []*Call // renewals and releases; see sortFirst
	claims []*Call // the table waits only 2 s for these, and the queue can take longer
	queue  []*Call // the others
	flight []*batch

	departures map[waiterID]*Call // of each waiter, the latest call of departed in queue

	most    int          // Config.BatchCommands
	last    command.Time // the last stamp of this term
	refused bool         // raft took no proposal; the next tick tries again

	hasOrdered  bool   // first has an ordered release
	orderedUpTo uint64 // the last entry with one

	commitTime time.Duration // from the proposal of the last applied batch until it was applied

	spare []*batch // for reuse
	data  []byte   // scratch for encoding
}

// batch is one proposed entry, and the calls that wait for its results.
type batch struct {
	term, index uint64 // index is 0 until raft has assigned one
	entry       command.Entry
	proposed    time.Time
	calls       []*Call // calls[i] waits for the result of entry.commands[i]
	starts      uint64  // the leader's start that is complete with this entry; 0 for none
	settles     uint64  // the last promotion that was applied before this entry was proposed
	handsOver   bool    // the leadership is transferred once this entry is applied
	hasFirst    bool    // it has a renewal or release
	hasOrdered  bool    // it has an ordered release
}

func (p *proposals) add(c *Call) {
	c.stage = stageQueued
	switch {
	case c.goesFirst():
		p.first, p.hasOrdered = append(p.first, c), p.hasOrdered || c.ordered
	case c.claims:
		p.claims = append(p.claims, c)
	default:
		p.queue = append(p.queue, c)
	}
	if c.lane == laneNone {
		p.noteDeparture(c)
	}
}

// noteDeparture gives up an earlier departure of the same waiter. That one names an older
// claim, so the table would ignore it. Departures have no limit, and each claim can cause one:
// they would pile up, because claims get more of a batch.
func (p *proposals) noteDeparture(c *Call) {
	if earlier := p.departures[c.waiterID()]; earlier != nil {
		earlier.Cancel()
	}
	if p.departures == nil {
		p.departures = map[waiterID]*Call{}
	}
	p.departures[c.waiterID()] = c
}

// sortFirst sorts renewals and releases by arrival. The loop submits forwarded calls
// before older local ones. Unsorted, a later call could expire a lock whose renewal came in time.
// If add kept them sorted, a burst would take quadratic time.
func (p *proposals) sortFirst() {
	byArrival := func(a, b *Call) int { return a.arrived.Compare(b.arrived) }
	if !slices.IsSortedFunc(p.first, byArrival) {
		slices.SortStableFunc(p.first, byArrival)
	}
}

func (p *proposals) batchCommands() int { return cmp.Or(p.most, maxBatchCommands) }

func (p *proposals) waiting() int { return len(p.first) + len(p.claims) + len(p.queue) }

// firstBeyond reports whether a renewal or release is not in the log up to an index.
func (p *proposals) firstBeyond(index uint64) bool {
	return len(p.first) > 0 || slices.ContainsFunc(p.flight, func(b *batch) bool {
		return b.hasFirst && (b.index == 0 || b.index > index)
	})
}

// hasLeft reports whether a caller has left, and its command or its departure is not applied yet.
func (p *proposals) hasLeft() bool {
	left := func(c *Call) bool { return c.stage == stageProposed && (c.leaving != 0 || c.lane == laneNone) }
	return len(p.departures) > 0 || slices.ContainsFunc(p.flight, func(b *batch) bool {
		return slices.ContainsFunc(b.calls, left)
	})
}

// fillsBatch reports whether the calls that wait are a full batch, by number or bytes.
func (p *proposals) fillsBatch() bool {
	if p.waiting() >= p.batchCommands() {
		return true
	}
	size := 0
	for _, queue := range [...][]*Call{p.first, p.claims, p.queue} {
		for _, c := range queue {
			if size += c.Cmd.Size(); size >= fullBatchBytes {
				return true
			}
		}
	}
	return false
}

// fill makes a batch of the calls that wait, renewals and releases first, and stamps
// it. Older calls get some room, too. It also returns the calls that were given up.
func (p *proposals) fill(m moment, clock *clusterClock, limits *Limits) (b *batch, late []*Call) {
	p.sortFirst()
	f := filling{p: p, m: m, limits: limits, b: p.newBatch()}
	if f.takeMost(&p.first); len(p.first) > 0 {
		f.takeOthers() // only those that are older than the first one left
		f.takeAll(&p.first)
	}
	f.takeOthers()
	p.hasOrdered = p.hasOrdered && slices.ContainsFunc(p.first, func(c *Call) bool { return c.ordered })
	p.stamp(f.b, clock)
	return f.b, f.late
}

// filling is a batch while it takes calls from the queues.
type filling struct {
	p      *proposals
	m      moment
	limits *Limits

	b    *batch
	size int     // of its commands
	late []*Call // that were given up
}

func (f *filling) takeOthers() {
	f.takeMost(&f.p.claims)
	f.takeAll(&f.p.queue)
	f.takeAll(&f.p.claims)
}

func (f *filling) takeAll(queue *[]*Call) { f.take(queue, f.p.batchCommands(), fullBatchBytes) }

// takeMost leaves a quarter of the room to other calls: any client can make releases and claims without end.
func (f *filling) takeMost(queue *[]*Call) {
	calls := f.p.batchCommands()
	f.take(queue, calls-(calls-len(f.b.calls))/4, fullBatchBytes-(fullBatchBytes-f.size)/4)
}

// take moves calls from a queue into the batch, until that has so many calls or bytes.
func (f *filling) take(queue *[]*Call, calls, bytes int) {
	p, b, m := f.p, f.b, f.m
	taken := 0
	for ; taken < len(*queue) && len(b.calls) < calls && f.size < bytes; taken++ {
		c := (*queue)[taken]
		if queue != &p.first && len(p.first) > 0 && c.arrived.After(p.first[0].arrived) {
			break // the stamp could be earlier than its arrival (rule 10), and its grant would end early
		}
		if m.tooLateAtLeader(c) || !c.take() {
			f.late = append(f.late, c)
			continue
		}
		if c.lane == laneNone {
			delete(p.departures, c.waiterID())
		}
		c.chargeHold(m.now)
		f.size += b.add(c, f.limits)
	}
	*queue = shift(*queue, taken)
}

// stamp gives a batch its time. That is not later than the arrival of a renewal or release that still waits.
func (p *proposals) stamp(b *batch, clock *clusterClock) {
	b.entry.Stamp = clock.now()
	if len(p.first) > 0 {
		b.entry.Stamp = min(b.entry.Stamp, clock.at(p.first[0].arrived))
	}
	b.entry.Stamp = max(b.entry.Stamp, p.last)
	for i, c := range b.calls {
		b.entry.Commands[i].Arrival = min(clock.at(c.arrived), b.entry.Stamp)
		if c.Resumes { // chargeHold has left what remains now, but the table counts from the stamp
			b.entry.Commands[i].Timeout += command.Span(clock.now() - b.entry.Stamp)
		}
	}
}

// add puts a call's command into the batch, with its defaults. It returns its size.
func (b *batch) add(c *Call, limits *Limits) int {
	c.stage = stageProposed
	b.calls, b.hasFirst = append(b.calls, c), b.hasFirst || c.goesFirst()
	b.hasOrdered = b.hasOrdered || c.ordered
	b.entry.Commands = append(b.entry.Commands, c.Cmd)
	cmd := &b.entry.Commands[len(b.entry.Commands)-1]
	limits.resolve(cmd)
	if cmd.Kind == command.Acquire || cmd.Kind == command.Enqueue {
		b.entry.Bounds = limits.bounds()
	}
	return cmd.Size()
}

// encode returns the bytes of a batch in an array of their own: raft keeps them.
func (p *proposals) encode(b *batch) []byte {
	p.data = command.AppendEntry(p.data[:0], &b.entry)
	return append([]byte(nil), p.data...)
}

// proposed notes that raft has taken a batch.
func (p *proposals) proposed(b *batch) {
	p.flight = append(p.flight, b)
	p.last = b.entry.Stamp
}

// putBack undoes fill when raft did not take the batch.
func (p *proposals) putBack(b *batch) (exits []exit) {
	first, claims, queue := p.first, p.claims, p.queue
	p.first, p.claims, p.queue = nil, nil, nil
	for _, c := range b.calls {
		if c.untake() {
			p.add(c)
		} else {
			exits = append(exits, exit{c, failure.NotProposed})
		}
	}
	p.first, p.claims, p.queue = append(p.first, first...), append(p.claims, claims...), append(p.queue, queue...)
	p.recycle(b)
	return exits
}

// placed notes the indexes that raft gave to the batches of a term. Its entries with
// data come in the order of their proposals.
func (p *proposals) placed(entries []*raftpb.Entry, term uint64) {
	next := 0
	for next < len(p.flight) && p.flight[next].index != 0 {
		next++
	}
	for _, e := range entries {
		awaitsIndex := next < len(p.flight) && p.flight[next].term == term
		if awaitsIndex && e.GetTerm() == term && holdsBatch(e) {
			p.flight[next].index = e.GetIndex()
			if p.flight[next].hasOrdered {
				p.orderedUpTo = e.GetIndex()
			}
			next++
		}
	}
}

// holdsBatch reports whether an entry is a batch, and neither a change of the members nor one of raft's empty entries.
func holdsBatch(e *raftpb.Entry) bool {
	return e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0
}

// settle returns the batch that an applied entry is, or nil. It also returns the calls
// of batches from earlier terms: those can never be committed now.
func (p *proposals) settle(index, term uint64, now time.Time) (mine *batch, exits []exit) {
	for len(p.flight) > 0 {
		b := p.flight[0]
		switch {
		case b.term == term && b.index == index:
			p.flight = shift(p.flight, 1)
			return b, exits
		case b.term < term:
			p.flight = shift(p.flight, 1)
			exits = b.overwritten(exits, now)
			p.recycle(b)
		default:
			return nil, exits
		}
	}
	return nil, exits
}

// overwritten adds the calls of a batch to exits that was certainly not applied.
func (b *batch) overwritten(exits []exit, now time.Time) []exit {
	for _, c := range b.calls {
		switch {
		case c.stage != stageProposed:
		case c.from != 0:
			exits = append(exits, exit{c, failure.Elsewhere}) // its own member knows whether anybody still waits
		case c.lane == laneNone:
			exits = append(exits, exit{c, failure.NotProposed})
		default:
			c.arrived = now
			exits = append(exits, retry(c))
		}
	}
	return exits
}

// skipTo ends the batches up to an index that a snapshot has replaced. This member will
// never see their results.
func (p *proposals) skipTo(index uint64) (exits []exit) {
	for len(p.flight) > 0 && p.flight[0].index <= index {
		b := p.flight[0]
		p.flight = shift(p.flight, 1)
		exits = failProposed(exits, b.calls, failure.LeaderLost)
		p.recycle(b)
	}
	return exits
}

// expire ends the proposed calls whose time is up. They may still be applied.
func (p *proposals) expire(m moment) (exits []exit) {
	for _, b := range p.flight {
		exits = m.failOverdue(exits, b.calls, failure.TimedOut)
	}
	return exits
}

// failFlight ends all proposed calls. They may still be applied.
func (p *proposals) failFlight(f *failure.Failure) (exits []exit) {
	for _, b := range p.flight {
		exits = failProposed(exits, b.calls, f)
	}
	return exits
}

func (p *proposals) dropLate(m moment) (late []*Call) {
	late = dropIf(&p.first, nil, func(c *Call) bool { return m.tooLateAtLeader(c) || c.isUnwanted() })
	late = dropIf(&p.claims, late, m.givenUp)
	return dropIf(&p.queue, late, m.givenUp)
}

// stepDown returns the calls that were not proposed, for the next leader. Batches in
// flight stay until they are applied or overwritten.
func (p *proposals) stepDown(m moment) (exits []exit) {
	for _, c := range slices.Concat(p.first, p.claims, p.queue) {
		if c.Cmd.Kind == command.Renew { // it may have been kept beyond its patience
			c.Patience = min(m.now.Sub(c.since)+HoldLimit, m.requestTimeout-c.Spent)
		}
		if c.lane != laneNone { // those only detach waiters, which the next term does anyway
			exits = append(exits, exit{call: c})
		}
	}
	p.first, p.claims, p.queue, p.departures, p.last = nil, nil, nil, nil, 0
	p.hasOrdered, p.orderedUpTo = false, 0
	return exits
}

func (p *proposals) close() []exit {
	return append(p.failFlight(failure.MemberClosed), failAll(slices.Concat(p.first, p.claims, p.queue), failure.MemberGone)...)
}

func (p *proposals) newBatch() *batch {
	if n := len(p.spare); n > 0 {
		b := p.spare[n-1]
		p.spare = p.spare[:n-1]
		return b
	}
	return &batch{}
}

// recycle keeps a batch for reuse, without what it points to.
func (p *proposals) recycle(b *batch) {
	if len(p.spare) >= maxInflight {
		return
	}
	clear(b.calls)
	clear(b.entry.Commands)
	*b = batch{calls: b.calls[:0], entry: command.Entry{Commands: b.entry.Commands[:0]}}
	p.spare = append(p.spare, b)
}
