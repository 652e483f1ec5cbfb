package simulation

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/raftlock/raftlock/history"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/codec"
)

// sim is a cluster with its clients, networks, disks and clocks, all on one
// goroutine. The replicas, their logs and snapshots, the log's writer, the frames
// and the hellos are those of the product; time, the network, the disk under the
// log and chance are the simulation's own. Nothing in it reads a real clock, and
// all chance comes from one seed, so that the same seed makes the same run.
type sim struct {
	seed  uint64
	dice  *rand.Rand
	shape simShape

	now    time.Duration // true time
	queue  simQueue
	placed uint64 // events, for the order of those of one instant

	members []*simMember // all that there ever were
	clients []*simClient
	faults  *simFaults
	changer *simChanger
	oracle  *simOracle
	trace   simTrace
	tally   simTally

	calm    bool // no fault strikes any more
	resting bool // clients ask for nothing more, not even at a member that joins now
	wrong   error
}

// simShape is what kind of cluster a seed makes.
type simShape struct {
	size      int
	clients   int
	locks     int
	shares    bool // the first lock has readers and semaphores
	askers    bool // calls with a RequestID name their client
	snapshots replica.Compaction
	limits    replica.Limits
	batch     int           // commands in a full entry
	changes   bool          // members come and go
	length    time.Duration // of the time with faults
	think     time.Duration // about how long a client does nothing between two calls
}

// simTally is what happened.
type simTally struct {
	Answers int // acknowledged operations: what the table answered
	Grants  int
	Handed  int // grants to those who waited
	Shared  int // grants and renewals beside an older holder
	Ordered int // releases whose clients went on before the commit
	Unknown int // operations without an answer

	Renewals, Withdrawals, Enqueues int // those that the table made
	Limited, QueueFull              int // calls that met a limit: of a member, and of a lock's queue

	Faults   map[string]int
	Changes  int // of the members
	Installs int // snapshots that came from a leader
	Taken    int // snapshots
	Terms    int // leaders that serves
	Entries  uint64
	Compared int // state hashes
	Gaps     int // times without a leader, over which the stamps were compared
	Virtual  time.Duration
}

func (t *simTally) add(o *simTally) {
	t.Answers += o.Answers
	t.Grants += o.Grants
	t.Handed += o.Handed
	t.Ordered += o.Ordered
	t.Shared += o.Shared
	t.Unknown += o.Unknown
	t.Renewals += o.Renewals
	t.Withdrawals += o.Withdrawals
	t.Enqueues += o.Enqueues
	t.Limited += o.Limited
	t.QueueFull += o.QueueFull
	t.Changes += o.Changes
	t.Installs += o.Installs
	t.Taken += o.Taken
	t.Terms += o.Terms
	t.Entries += o.Entries
	t.Compared += o.Compared
	t.Gaps += o.Gaps
	t.Virtual += o.Virtual
	if t.Faults == nil {
		t.Faults = map[string]int{}
	}
	for kind, n := range o.Faults {
		t.Faults[kind] += n
	}
}

const (
	simTick          = 10 * time.Millisecond
	simElectionTicks = 10
	// simRevival is how long after the last fault the cluster may take until it
	// serves everybody again.
	simRevival = 20 * time.Second
	// simTransit is how long after the last answer the last word about the calls of
	// clients may be on its way, and simRest how long until no wait is left, and no
	// grant, that may still be claimed.
	simTransit = time.Second
	simRest    = 12 * time.Second
)

func shapeOf(dice *rand.Rand) simShape {
	s := simShape{
		size: []int{3, 3, 5, 5, 3, 5, 3, 1}[dice.IntN(8)], clients: 10 + dice.IntN(16), locks: 2 + dice.IntN(10),
		shares: dice.IntN(4) > 0,
		length: 7500 * time.Millisecond,
		think:  time.Duration(2+dice.IntN(16)) * time.Millisecond,
	}
	s.askers = s.locks%2 == 0
	s.changes = s.size == 1 || dice.IntN(2) == 0
	if s.changes && s.size < 5 && dice.IntN(2) == 0 { // so little is done that two members often have the same log
		s.clients, s.think = 2, 100*time.Millisecond
	}
	s.snapshots = replica.Compaction{MinLog: replica.FixedLog(1<<10 + dice.IntN(16<<10)), KeepLog: replica.FixedLog(1<<10 + dice.IntN(4<<10))}
	if dice.IntN(4) == 0 {
		s.snapshots = replica.Compaction{MinLog: replica.FixedLog(64 << 20), KeepLog: replica.FixedLog(64 << 20)} // none in so short a time
	}
	s.limits = replica.Limits{
		MinTTL: 20 * time.Millisecond, MaxTTL: 24 * time.Hour, DefaultTTL: 30 * time.Second, DefaultWait: time.Minute, MaxWait: 24 * time.Hour,
		LockWaiters: 10_000, Locks: 4_000_000, Waiters: 1_000_000, Bytes: 2 << 30, Pending: 65_536,
	}
	if dice.IntN(4) == 0 {
		s.limits.Pending, s.limits.LockWaiters = 1+dice.IntN(8), 1+dice.IntN(4)
	}
	return s
}

func newSim(seed uint64) *sim {
	s := &sim{seed: seed, dice: rand.New(rand.NewPCG(seed, 0))}
	s.shape = shapeOf(s.dice)
	if s.shape.batch = 1024; seed%3 == 0 { // so few callers fill entries, too
		s.shape.batch = 4 + int(seed%5)
	}
	s.tally.Faults = map[string]int{}
	s.oracle = newSimOracle(s)
	s.faults = &simFaults{s: s}
	s.changer = &simChanger{s: s}
	names := make([]string, s.shape.size)
	for i := range names {
		names[i] = fmt.Sprintf("n%d", i+1)
	}
	s.found(names)
	for i := range s.shape.clients {
		s.clients = append(s.clients, newSimClient(s, i))
	}
	return s
}

// run lets the cluster suffer and work, and then recover. It returns what broke a
// promise.
func (s *sim) run() (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic at %v: %v\n%s", s.now, p, debug.Stack())
		}
	}()
	for _, c := range s.clients {
		s.after(s.draw(50*time.Millisecond), c.next)
	}
	s.faults.begin()
	s.oracle.watchLocks()
	if s.shape.changes {
		s.changer.begin()
	}
	s.advance(s.shape.length, nil)
	s.calm = true
	s.faults.relent()
	for _, c := range s.clients {
		c.hurry()
	}
	begun := s.now
	if s.advance(simRevival, s.revived); s.wrong == nil && !s.revived() {
		return fmt.Errorf("not everybody is served again %v after the last fault: %s", s.now-begun, s.standing())
	}
	if s.wrong == nil && s.one(3) {
		s.storm()
	} else if s.wrong == nil && s.shape.batch*2*simFloodEntries < s.shape.limits.Pending { // otherwise it would be refused
		s.flood()
	}
	s.rest()
	s.tally.Virtual, s.tally.Compared, s.tally.Entries, s.tally.Gaps = s.now, s.oracle.compared, s.oracle.last, s.oracle.gaps
	if s.wrong != nil {
		return s.wrong
	}
	return s.judge()
}

// rest lets the cluster be, when all clients are content and none asks for anything.
// Then nothing may wait that none of them waits for, and no lock be granted.
func (s *sim) rest() {
	s.resting = true
	s.advance(simTransit, nil)
	leader := s.leader()
	if leader == nil {
		s.fail("there is no leader any more")
	}
	if s.wrong != nil {
		return
	}
	changes, all := map[string]int{}, 0 // the operator may still wait for these
	for _, m := range s.living() {
		for _, k := range m.open {
			if k.c.Change != nil {
				changes[m.name]++
				all++
			}
		}
	}
	for _, m := range s.living() {
		st := m.r.Status()
		if st.Waiters > 0 || st.Forwarded > all-changes[m.name] {
			s.fail("%s has %d calls that wait, %d of other members, and nobody waits for them", m.name, st.Waiters, st.Forwarded)
		}
		if st.AtLeader > changes[m.name] {
			s.fail("%s has forwarded a call that nobody waits for", m.name)
		}
	}
	if !s.one(8) { // the rest takes longer than all that was before
		return
	}
	token, enqueued := leader.r.Table().LastToken(), s.enqueuedAt(leader)
	s.advance(simRest, nil)
	for _, m := range s.living() {
		if n := m.r.Table().WaiterCount(); n > 0 {
			s.fail("%d places are kept for nobody at %s", n, m.name)
		}
		for lock := range s.shape.locks {
			if v, _ := m.r.Table().Info(simLock(lock)); v.Owner != "" && v.Version > token && !enqueued[simAsk{v.ID, v.Owner, v.Request}] {
				s.fail("%s is granted to %s by token %d, which does not know of it", v.ID, v.Owner, v.Version)
			}
		}
		if n := m.r.Status().Pending; n != 0 {
			s.fail("%s counts %d pending calls when all is done", m.name, n)
		}
	}
}

// enqueuedAt lists the waits that need no call. They may get their locks during the rest:
// a plain call can have prolonged them.
func (s *sim) enqueuedAt(m *simMember) map[simAsk]bool {
	enqueued := map[simAsk]bool{}
	for lock := range s.shape.locks {
		for _, w := range m.r.Table().View().Waiters(simLock(lock)) {
			enqueued[simAsk{simLock(lock), w.Client, w.Request}] = w.Enqueued
		}
	}
	return enqueued
}

// judge holds what the clients have seen against the rules of package history.
func (s *sim) judge() error {
	h := &history.History{}
	for _, c := range s.clients {
		h.Ops = append(h.Ops, c.ops...)
	}
	return h.Check(history.Bounds{}).Err()
}

// advance lets d pass, or less when enough says so.
func (s *sim) advance(d time.Duration, enough func() bool) {
	until := s.now + d
	look := s.now
	for len(s.queue) > 0 && s.queue[0].at <= until && s.wrong == nil {
		e := s.queue.take()
		s.now = e.at
		e.do()
		if enough != nil && s.now >= look {
			if enough() {
				return
			}
			look = s.now + simTick
		}
	}
	if s.wrong == nil {
		s.now = max(s.now, until)
	}
}

// after has something done after d.
func (s *sim) after(d time.Duration, do func()) {
	s.placed++
	s.queue.put(simEvent{at: s.now + max(0, d), placed: s.placed, do: do})
}

// draw is a random time below d.
func (s *sim) draw(d time.Duration) time.Duration { return time.Duration(s.dice.Int64N(int64(d) + 1)) }

// last reports whether the faults are about to end, or have. What is taken then is kept
// for long, so that a wait for nobody is not granted before it is seen.
func (s *sim) last() bool { return s.now > s.shape.length-500*time.Millisecond }

// one reports true once in n times.
func (s *sim) one(n int) bool { return s.dice.IntN(n) == 0 }

// fail ends the run: a promise is broken.
func (s *sim) fail(format string, args ...any) {
	if s.wrong == nil {
		s.wrong = fmt.Errorf("at %v: %w", s.now, fmt.Errorf(format, args...))
	}
}

// living are the members that run, in order.
func (s *sim) living() (list []*simMember) {
	for _, m := range s.members {
		if m.alive {
			list = append(list, m)
		}
	}
	return list
}

// leader is the member that serves with the greatest term, nil if there is none.
func (s *sim) leader() (leader *simMember) {
	for _, m := range s.living() {
		if m.r.Status().Serving && (leader == nil || m.r.Status().Term > leader.r.Status().Term) {
			leader = m
		}
	}
	return leader
}

// revived reports whether all clients have been served by every member since the
// faults ended, all members vote, and all have applied the same.
func (s *sim) revived() bool {
	for _, c := range s.clients {
		if !c.content() {
			return false
		}
	}
	return s.united()
}

func (s *sim) united() bool {
	leader := s.leader()
	if leader == nil {
		return false
	}
	for i := range leader.r.Status().Roster.Members {
		rec := &leader.r.Status().Roster.Members[i]
		m := s.byNode(rec.Node)
		if m == nil || !m.alive || !rec.Voter || m.r.Status().Roster.Index != leader.r.Status().Roster.Index || m.r.Status().Applied != leader.r.Status().Applied {
			return false
		}
	}
	return true
}

func (s *sim) byNode(node uint64) *simMember {
	for _, m := range s.members {
		if node != 0 && m.node == node {
			return m
		}
	}
	return nil
}

// standing says where everybody is, for a run that failed.
func (s *sim) standing() string {
	text := ""
	for _, m := range s.members {
		text += "\n\t" + m.String()
	}
	for _, c := range s.clients {
		text += "\n\t" + c.String()
	}
	return text
}

// simEvent is something that will happen.
type simEvent struct {
	at     time.Duration
	placed uint64
	do     func()
}

func (e *simEvent) before(other *simEvent) bool {
	return e.at < other.at || e.at == other.at && e.placed < other.placed
}

// simQueue is a binary heap of what will happen. Package container/heap would
// allocate twice for each event, which is a tenth of a seed's time.
type simQueue []simEvent

func (q *simQueue) put(e simEvent) {
	*q = append(*q, e)
	h := *q
	for i := len(h) - 1; i > 0 && h[i].before(&h[(i-1)/2]); i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
}

// take removes the earliest event.
func (q *simQueue) take() simEvent {
	h, last := *q, len(*q)-1
	first := h[0]
	h[0], h[last] = h[last], simEvent{}
	h, *q = h[:last], h[:last]
	for i, child := 0, 1; child < len(h); i, child = child, 2*child+1 {
		if child+1 < len(h) && h[child+1].before(&h[child]) {
			child++
		}
		if !h[child].before(&h[i]) {
			break
		}
		h[i], h[child] = h[child], h[i]
	}
	return first
}

// simTrace is a hash over all that happened, in order.
type simTrace struct {
	sum   uint64
	steps []uint64 // the sum after each step, if they are kept
	keeps bool
}

func (t *simTrace) note(words ...uint64) {
	for _, w := range words {
		t.sum = codec.HashWord(t.sum, w)
	}
	if t.keeps {
		t.steps = append(t.steps, t.sum)
	}
}
