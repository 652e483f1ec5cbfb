package simulation

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raftlock/raftlock/history"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/pb"
)

// simClient is a program on a machine of its own that takes, renews and gives back
// locks through members that it reaches over a network. It repeats its calls, at
// other members too, as the client libraries do, and records what it sees.
type simClient struct {
	s       *sim
	number  int
	name    string
	counter int
	cut     bool // no answer reaches it, and no request gets out
	deaf    bool // no answer reaches it
	at      int  // the member that it asks at present
	ops     []history.Op
	last    *simRun // its last Acquire
	// strays are the waits that a late CancelWait may end. The client gave that attempt up at
	// one member, and turned to another. The comment on client's CancelWait warns of this.
	strays []simAsk

	lives int // how often it vanished and came back as another
	// served are the members that have granted it something since the last fault.
	served map[*simMember]bool
	doing  string
}

func newSimClient(s *sim, number int) *simClient {
	return &simClient{s: s, number: number, name: fmt.Sprintf("c%d", number), at: s.dice.IntN(len(s.members)), served: map[*simMember]bool{}}
}

func (c *simClient) String() string {
	text := fmt.Sprintf("%s: %s", c.name, c.doing)
	if m := c.unserved(); m != nil {
		text += ", not served by " + m.name
	}
	return text
}

// content reports whether it was served by all since the last fault.
func (c *simClient) content() bool { return c.unserved() == nil }

// unserved is the first member that has not served it since the last fault, nil when
// all have.
func (c *simClient) unserved() *simMember {
	for _, m := range c.s.living() {
		if !c.served[m] {
			return m
		}
	}
	return nil
}

// next decides what to do, after a while.
func (c *simClient) next() {
	s := c.s
	c.doing = "nothing"
	if s.calm {
		s.after(s.draw(2*s.shape.think), c.visit)
		return
	}
	s.after(s.draw(2*s.shape.think), func() {
		switch {
		case s.calm:
			c.visit()
		case s.one(5):
			c.look(c.lock(), c.next)
		case s.one(40):
			c.enqueue()
		default:
			c.acquire()
		}
	})
}

func (c *simClient) lock() string { return simLock(c.s.dice.IntN(c.s.shape.locks)) }

func simLock(n int) string { return fmt.Sprintf("lock%d", n) }

// visit takes and gives back a lock of its own at each member in turn. What another
// member answers, which it asks when one is silent, does not count.
func (c *simClient) visit() {
	s := c.s
	m := c.unserved()
	if m == nil || s.resting {
		s.after(5*simTick, c.next)
		return
	}
	c.at = m.number
	c.counter++
	r := c.run(history.Op{Call: history.Acquire, Lock: c.name + "-own", RequestID: fmt.Sprint(c.counter), TTL: time.Second},
		command.Command{Kind: command.Acquire, TTL: command.Span(time.Second)})
	r.then = func() {
		if !r.granted() {
			c.next()
			return
		}
		c.served[m] = c.served[m] || r.call.m == m
		c.release(r.op().Lock, r.op().Token, c.next)
	}
	r.try()
}

// simTTLs are what clients ask for; some want less than a failover takes.
var simTTLs = []time.Duration{
	40 * time.Millisecond, 150 * time.Millisecond, 400 * time.Millisecond, time.Second, 3 * time.Second, 30 * time.Second,
}

// simShares are what is asked of a shared lock: a writer, readers, and permits of semaphores.
var simShares = []command.Share{
	{}, {Weight: 1, Limit: math.MaxInt32}, {Weight: 1, Limit: math.MaxInt32}, {Weight: 1, Limit: 2}, {Weight: 1, Limit: 3}, {Weight: 2, Limit: 3},
}

func (c *simClient) acquire() {
	s := c.s
	op := history.Op{Call: history.Acquire, Lock: c.lock(), TTL: simTTLs[s.dice.IntN(len(simTTLs))], Priority: int32(s.dice.IntN(3))}
	if op.TTL > 5*time.Second && !s.one(10) {
		op.TTL = time.Second
	}
	if s.last() {
		op.TTL = 30 * time.Second
	}
	c.counter++
	if !s.one(4) {
		op.RequestID = fmt.Sprint(c.counter)
	}
	cmd := command.Command{Kind: command.Acquire, TTL: command.Span(op.TTL), Priority: op.Priority}
	if !s.one(3) {
		op.Wait, op.Timeout = true, []time.Duration{30 * time.Millisecond, 300 * time.Millisecond, 2 * time.Second, 8 * time.Second}[s.dice.IntN(4)]
		cmd.Wait, cmd.Timeout = true, command.Span(op.Timeout)
	}
	switch {
	case s.one(40):
		cmd.Metadata = simFull()
	case s.one(5):
		cmd.Metadata = command.Metadata{{Key: "host", Value: c.name}, {Key: "note", Value: fmt.Sprint(c.counter)}}
	}
	if op.RequestID != "" && op.Lock == simLock(0) && s.shape.shares {
		cmd.Share = simShares[s.dice.IntN(len(simShares))]
		op.Weight, op.Limit = cmd.Share.Weight, cmd.Share.Limit
	}
	if op.RequestID != "" && s.one(12) {
		c.twice(op, cmd)
		return
	}
	if op.Wait && op.RequestID != "" && s.one(15) { // without one it may prolong an enqueued wait, which stays
		op.Timeout = time.Minute
		cmd.Timeout = command.Span(op.Timeout)
	}
	r := c.run(op, cmd)
	r.then = func() { c.acquired(r) }
	r.try()
	c.last = r
	if op.Timeout > 10*time.Second && s.one(2) {
		s.after(s.draw(400*time.Millisecond), func() { c.vanish(r) })
	}
	if op.Wait && s.one(5) {
		s.after(s.draw(400*time.Millisecond), r.giveUp)
	}
	if min(op.TTL, op.Timeout) > time.Duration(simKeeps) && op.RequestID != "" && s.one(4) {
		s.after(s.draw(s.shape.think), r.stayAway)
	}
	if s.one(300) {
		s.after(s.draw(200*time.Millisecond), func() { c.vanish(r) })
	}
	if cmd.TTL > simKeeps && s.one(10) { // while its entry is on its way
		s.after(s.draw(3*time.Millisecond), func() { c.vanish(r) })
	}
}

// hurry gives up a wait that could last until long after the faults.
func (c *simClient) hurry() {
	if c.last != nil && c.last.timeout > command.Span(10*time.Second) {
		c.s.after(c.s.draw(time.Second), c.last.giveUp)
	}
}

// twice makes the same call at two members at once.
func (c *simClient) twice(op history.Op, cmd command.Command) {
	c.s.tally.Faults["same call twice"]++
	a, b := c.run(op, cmd), c.run(op, cmd)
	a.shared, b.shared = true, true
	b.cmd.Asker <<= 32 // as if another client made it
	left := 2
	both := func() {
		if left--; left > 0 {
			return
		}
		if a.granted() {
			c.acquired(a)
		} else {
			c.acquired(b)
		}
	}
	a.then, b.then = both, both
	a.try()
	c.at = c.s.dice.IntN(len(c.s.members))
	b.try()
}

// acquired goes on after an Acquire.
func (c *simClient) acquired(r *simRun) {
	s := c.s
	if !r.granted() {
		if r.op().Outcome == history.Unknown && r.op().RequestID != "" && s.one(2) {
			c.withdraw(r)
			return
		}
		c.next()
		return
	}
	c.hold(r.op().Lock, r.op().Token)
}

func (c *simClient) hold(lock string, token int64) {
	s := c.s
	c.doing = "holds " + lock
	s.after(s.draw(s.shape.think*2), func() {
		switch {
		case s.one(3):
			ttl := simTTLs[s.dice.IntN(5)]
			r := c.run(history.Op{Call: history.Renew, Lock: lock, Token: token, TTL: ttl}, command.Command{Kind: command.Renew, Version: token, TTL: command.Span(ttl)})
			r.then = func() { c.hold(lock, token) }
			r.try()
		case s.one(25) || s.last():
			c.next() // forgotten: it ends by itself
		default:
			c.release(lock, token, c.next)
			s.loseWaiters(lock)
		}
	})
}

// loseWaiters lets waiters vanish while a release is on its way. One may get the lock after it has gone.
// It takes those for which watchLocks can judge that moment: at the leader, with a long TTL.
func (s *sim) loseWaiters(lock string) {
	for _, c := range s.clients {
		if r := c.last; r != nil && r.cmd.Wait && r.cmd.Lock == lock && r.cmd.TTL > simKeeps && r.call.m == s.leader() {
			s.after(s.delay(), func() { c.vanish(r) })
		}
	}
}

func (c *simClient) release(lock string, token int64, then func()) {
	r := c.run(history.Op{Call: history.Release, Lock: lock, Token: token}, command.Command{Kind: command.Release, Version: token})
	r.then, r.early = then, token%2 == 0
	r.try()
}

// ordered lets the client of an early release go on. The release is repeated as any other.
func (r *simRun) ordered() {
	if r.over || r.orderedAt != 0 {
		return
	}
	then := r.then
	r.orderedAt, r.then = r.c.s.now, func() {}
	r.c.s.tally.Ordered++
	then()
}

func (c *simClient) look(lock string, then func()) {
	r := c.run(history.Op{Call: history.Look, Lock: lock}, command.Command{})
	r.read, r.then = replica.ReadLock, then
	r.try()
}

// withdraw takes back an Acquire whose outcome is not known.
func (c *simClient) withdraw(acquire *simRun) {
	op := acquire.op()
	r := c.run(history.Op{Call: history.Cancel, Lock: op.Lock, RequestID: op.RequestID}, command.Command{Kind: command.Withdraw})
	r.inside, r.then = true, c.next
	r.try()
}

// enqueue joins a queue without waiting, and leaves it again, or not.
func (c *simClient) enqueue() {
	lock := c.lock()
	r := c.run(history.Op{Call: history.Enqueue, Lock: lock, Wait: true, Timeout: time.Second}, command.Command{Kind: command.Enqueue, Timeout: command.Span(time.Second)})
	r.then = func() {
		if c.s.one(2) {
			c.next()
			return
		}
		leave := c.run(history.Op{Call: history.Cancel, Lock: lock}, command.Command{Kind: command.Cancel})
		leave.then = c.next
		leave.try()
	}
	r.try()
}

// enqueued reports whether it has joined a queue that way, and may have a lock without a call.
func (c *simClient) enqueued(ask simAsk) bool {
	return slices.ContainsFunc(c.ops, func(op history.Op) bool {
		return op.Call == history.Enqueue && simAsk{op.Lock, op.ClientID, op.RequestID} == ask
	})
}

// vanish is the end of a program in the midst of a call; another takes its place.
func (c *simClient) vanish(r *simRun) {
	if r.over || r.call == nil {
		return
	}
	c.s.tally.Faults["client vanishes"]++
	r.over = true
	r.call.drop(frame.Disconnected)
	c.lives++
	c.name = fmt.Sprintf("c%d.%d", c.number, c.lives)
	c.next()
}

// simRun is one call of a client with its repeats.
type simRun struct {
	c       *simClient
	place   int // of its operation
	cmd     command.Command
	read    replica.ReadKind
	begun   time.Duration
	timeout command.Span
	inside  bool // a member makes it, and repeats it until it is answered
	unsure  bool
	again   bool  // its wait was interrupted
	shared  bool  // another makes the same call
	told    int64 // the token that a member answered while the caller still waited
	over    bool
	call    *simCall
	then    func()

	early     bool          // a release whose client goes on when it is ordered
	orderedAt time.Duration // when it did; else 0
	tries     int
}

func (c *simClient) run(op history.Op, cmd command.Command) *simRun {
	op.Client, op.ClientID, op.From, op.Outcome = fmt.Sprint(c.number), c.name, c.s.now, history.Open
	if op.Call == history.Look {
		op.ClientID = ""
	}
	cmd.Lock, cmd.Client, cmd.Request, cmd.Attempt = op.Lock, c.name, op.RequestID, 1
	if c.s.shape.askers && op.RequestID != "" {
		cmd.Asker = uint64(1 + c.number)
	}
	delete(c.s.oracle.left, simAsk{op.Lock, c.name, op.RequestID})
	c.ops = append(c.ops, op)
	c.doing = fmt.Sprintf("%s %s since %v", op.Call, op.Lock, c.s.now)
	return &simRun{c: c, place: len(c.ops) - 1, cmd: cmd, begun: c.s.now, timeout: cmd.Timeout}
}

func (r *simRun) op() *history.Op { return &r.c.ops[r.place] }

func (r *simRun) granted() bool { return r.op().Outcome == history.OK }

// finish ends the operation and lets its client go on.
func (r *simRun) finish(outcome history.Outcome, code string) {
	if r.over {
		return
	}
	r.over = true
	s, op := r.c.s, r.op()
	op.Outcome, op.Code, op.To = outcome, code, s.now
	if isUndelayed := r.tries == 1 && outcome != history.Unknown; r.orderedAt != 0 && isUndelayed { // no fault has delayed it, so the lock must have looked free since
		if op.To = r.orderedAt; outcome != history.OK || op.Promoted {
			s.fail("the ordered release of %s has ended with %v %s, promoted: %t", op.Lock, outcome, code, op.Promoted)
		}
	}
	switch outcome {
	case history.OK, history.Refused:
		s.tally.Answers++
		r.count()
	case history.Unknown:
		s.tally.Unknown++
	}
	r.then()
}

// count counts what was made.
func (r *simRun) count() {
	t, op := &r.c.s.tally, r.op()
	switch {
	case op.Code == pb.ErrorCode_WAIT_QUEUE_FULL.String():
		t.QueueFull++
	case op.Outcome != history.OK:
	case op.Call == history.Renew:
		t.Renewals++
	case op.Call == history.Enqueue:
		t.Enqueues++
	case op.Call == history.Cancel && op.RequestID != "":
		t.Withdrawals++
	}
}

// try makes one attempt.
func (r *simRun) try() {
	if r.over {
		return
	}
	s := r.c.s
	if !s.calm && s.one(4) {
		r.c.at = s.dice.IntN(len(s.members))
	}
	m := s.members[r.c.at]
	if r.cmd.Kind == command.Cancel && r.unsure && m != r.call.m {
		r.c.strays = append(r.c.strays, r.call.ask())
	}
	c := &replica.Call{Cmd: r.cmd, Read: r.read, WithWaiters: r.read == replica.ReadLock, Done: make(chan struct{}, 2), Patience: replica.HoldLimit}
	if r.tries++; r.early && r.tries == 1 {
		c.Early, c.OnQueued = true, func() {
			if !r.c.cut && !r.c.deaf {
				s.after(s.delay(), r.ordered)
			}
		}
	}
	limit := time.Second
	if r.cmd.Wait {
		waited := s.now - r.begun
		c.Cmd.Timeout = max(r.timeout-command.Span(waited), command.Span(time.Millisecond))
		limit += time.Duration(c.Cmd.Timeout)
		if r.again {
			c.Patience = time.Duration(c.Cmd.Timeout) + 10*time.Second
		}
	}
	if r.read == 0 {
		c.Refusal = s.shape.limits.Check(&c.Cmd)
	}
	r.call = &simCall{s: s, run: r, m: m, c: c}
	r.call.send(limit)
}

// stayAway breaks the connection of a wait, until it has broken that of a repeat. Then the caller
// stays away for longer than a lock is kept for it.
func (r *simRun) stayAway() {
	s := r.c.s
	if r.over || r.call.over || s.calm {
		return
	}
	r.call.drop(frame.Disconnected)
	if r.cmd.Attempt == 1 {
		r.lost()
		s.after(30*time.Millisecond+s.draw(s.shape.think), r.stayAway)
		return
	}
	s.faults.note("client stays away")
	r.unsure = true
	r.cmd.Attempt++
	r.repeat(time.Duration(simKeeps) + s.draw(time.Second))
}

// lost is an attempt of which no answer comes.
func (r *simRun) lost() {
	r.unsure = r.unsure || r.read == 0
	r.cmd.Attempt++
	r.c.at = r.c.s.dice.IntN(len(r.c.s.members))
	r.repeat(r.c.s.draw(30 * time.Millisecond))
}

func (r *simRun) repeat(pause time.Duration) {
	s := r.c.s
	limit := 6 * time.Second
	if r.cmd.Wait {
		limit += time.Duration(r.timeout)
	}
	switch {
	case s.now-r.begun <= limit || r.inside && s.now-r.begun <= 30*time.Second:
		s.after(pause, r.try)
	case r.unsure:
		r.finish(history.Unknown, "")
	default:
		r.finish(history.Failed, "")
	}
}

// failed is an answer that is none of the table's.
func (r *simRun) failed(f *failure.Failure) {
	if f.Code == pb.ErrorCode_RATE_LIMITED {
		r.c.s.tally.Limited++
	}
	if f.Outcome == failure.OutcomeUnknown {
		r.unsure = true
		r.cmd.Attempt++
	}
	switch {
	case f.Interrupted:
		r.again = true
		r.repeat(0)
	case f.Code == pb.ErrorCode_INVALID_ARGUMENT || f.Code == pb.ErrorCode_INVALID_TTL:
		r.c.s.fail("%s: %v %v", r.op().Call, f.Code, f.Message)
	case f.Code == pb.ErrorCode_RATE_LIMITED && !r.unsure && !r.inside:
		r.finish(history.Failed, f.Code.String())
	default:
		r.repeat(r.c.s.draw(50 * time.Millisecond))
	}
}

// answered is an answer of the table; at is when what it says was so.
func (r *simRun) answered(rep *replica.Reply, at time.Duration) {
	op, res := r.op(), &rep.Result
	switch {
	case r.read != 0 && !rep.Found:
		r.finish(history.Refused, pb.ErrorCode_LOCK_NOT_FOUND.String())
	case r.read != 0:
		op.Seen = []history.Sight{simSight(rep)}
		r.finish(history.OK, "")
	case res.Code == pb.ErrorCode_OK:
		r.succeeded(rep, at)
	case op.Call == history.Release && r.unsure && res.ShowsNoGrant(&r.cmd),
		op.Call == history.Enqueue && r.unsure && res.ShowsGrantTo(&r.cmd),
		op.Call == history.Cancel && r.unsure && res.Code == pb.ErrorCode_NOT_WAITING:
		r.finish(history.OK, "")
	case res.Code == pb.ErrorCode_RATE_LIMITED:
		r.finish(history.Failed, res.Code.String())
	default:
		if op.Call == history.Acquire && res.Code == pb.ErrorCode_NOT_WAITING && r.stands() {
			r.c.s.fail("%s has asked for %s since %v, with request %s, and is told that nobody does", r.c.name, op.Lock, r.begun, op.RequestID)
		}
		op.Seen = simHolder(op, res)
		r.finish(history.Refused, res.Code.String())
	}
}

// stands reports whether an Acquire that is still under way must be known to the table,
// or be new to it: nobody has called it off, its wait has not run out of time, and
// neither has a grant that it may have had. The first leaders may write entries whose
// rules do not promise that.
func (r *simRun) stands() bool {
	lasts := r.op().TTL
	if r.op().Wait {
		lasts = min(lasts, r.op().Timeout)
	}
	calledOff := r.shared || slices.Contains(r.c.strays, r.call.ask())
	return !calledOff && r.c.s.now-r.begun < lasts && r.begun > r.c.s.oracle.oldRules
}

func (r *simRun) succeeded(rep *replica.Reply, at time.Duration) {
	op, res, s := r.op(), &rep.Result, r.c.s
	switch op.Call {
	case history.Acquire:
		op.Token = res.Lock.Version
		s.tally.Grants++
	case history.Release:
		op.Promoted = res.Promoted
		if res.Promoted {
			s.tally.Handed++
		}
	}
	if op.Floor = res.Lock.Floor; op.Floor != 0 {
		s.tally.Shared++
	}
	if rep.Timed && (op.Call == history.Acquire || op.Call == history.Renew) {
		op.Expires = at + time.Duration(rep.Remaining)
	}
	r.finish(history.OK, "")
}

// giveUp ends a wait by its caller, which takes it back.
func (r *simRun) giveUp() {
	if r.over || r.call == nil {
		return
	}
	s := r.c.s
	s.tally.Faults["call given up"]++
	if r.c.cut {
		r.call.drop(frame.Disconnected)
	} else {
		r.call.drop(frame.Cancelled)
	}
	op, c := r.op(), r.c
	r.then = func() {
		if op := &c.ops[r.place]; op.RequestID != "" {
			c.withdraw(r)
			return
		}
		c.next()
	}
	op.Code = ""
	r.finish(history.Unknown, "")
}

func simSight(rep *replica.Reply) history.Sight {
	l := &rep.Result.Lock
	sight := history.Sight{Lock: l.ID, Owner: l.Owner, Held: l.Held(), Token: l.Version, Waiters: l.Waiters}
	listed := rep.Table.Describe(*l)
	for _, w := range listed.Queue {
		sight.Queue = append(sight.Queue, history.Place{ClientID: w.Client})
	}
	for _, g := range listed.Grants {
		if g.Share.IsSet() {
			sight.Holders = append(sight.Holders, history.Holder{Owner: g.Client, Token: g.Version, Weight: g.Share.Weight, Limit: g.Share.Limit})
		}
	}
	return sight
}

// simHolder is what a refusal says about the lock.
func simHolder(op *history.Op, res *command.Result) []history.Sight {
	sight := history.Sight{Lock: op.Lock, Held: true, Token: res.Lock.Version}
	switch {
	case op.Call == history.Cancel || sight.Token <= 0:
		return nil
	case res.Code == pb.ErrorCode_LOCK_HELD:
		sight.Owner, sight.Held = res.Lock.Owner, res.Lock.Owner != ""
	case res.Code == pb.ErrorCode_VERSION_MISMATCH:
		sight.Owner = op.ClientID
	case res.Code == pb.ErrorCode_NOT_LOCK_OWNER:
	case res.Code == pb.ErrorCode_LOCK_NOT_HELD:
		sight.Held = false
	default:
		return nil
	}
	return []history.Sight{sight}
}

// simCall is one attempt on its way to a member and back.
type simCall struct {
	s    *sim
	run  *simRun // nil for one of nobody
	m    *simMember
	life int
	c    *replica.Call
	sent bool
	over bool

	dropped bool // it has timed out, or its caller has left; both can happen
	// answer is for a call that no client makes.
	answer func(f *failure.Failure)
}

// ask is who asks for what.
func (k *simCall) ask() simAsk { return simAsk{k.c.Cmd.Lock, k.c.Cmd.Client, k.c.Cmd.Request} }

// send brings the call to its member; limit is how long its caller waits.
func (k *simCall) send(limit time.Duration) {
	s := k.s
	s.after(s.delay(), k.arrive)
	s.after(limit, func() {
		if !k.over {
			k.drop(frame.Disconnected)
			k.run.lost()
		}
	})
}

func (k *simCall) arrive() {
	m := k.m
	switch {
	case k.over:
	case k.run != nil && k.run.c.cut && !k.run.inside:
		// it is lost
	case !m.alive:
		k.lost()
	case m.stopped:
		m.late = append(m.late, k.arrive)
	default:
		k.life, k.sent = m.life, true
		k.c.Arrive(m.local())
		m.calls = append(m.calls, k.c)
		m.open = append(m.open, k)
		m.wake()
	}
}

// answer hands out the replies of a turn.
func (m *simMember) answer() {
	kept := m.open[:0]
	for _, k := range m.open {
		if k.isAnswered() {
			k.reply(m)
		} else {
			kept = append(kept, k)
		}
	}
	clear(m.open[len(kept):])
	m.open = kept
}

// isAnswered takes the tokens of the call.
func (k *simCall) isAnswered() bool {
	for len(k.c.Done) > 0 {
		if <-k.c.Done; !k.c.TakeQueued() {
			return true
		}
	}
	return false
}

func (k *simCall) reply(m *simMember) {
	if k.over {
		return
	}
	if k.answer != nil {
		k.over = true
		k.answer(k.c.Reply.Failure)
		return
	}
	if rep := &k.c.Reply; rep.Failure == nil && rep.Result.Code == pb.ErrorCode_OK {
		k.run.told = rep.Result.Lock.Version
	}
	switch c := k.run.c; {
	case k.run.inside:
	case c.cut:
		return
	case c.deaf: // its connection breaks
		k.lost()
		return
	}
	rep := k.c.Reply
	at := m.s.now - m.clock.back(m.s.now, rep.At)
	if rep.Timed && rep.Remaining > 0 && rep.Result.Lock.Held() {
		m.s.oracle.promises(m, &rep.Result.Lock, at+time.Duration(rep.Remaining))
	}
	m.s.after(m.s.delay(), func() {
		switch {
		case k.over || k.run.over:
		case rep.Failure != nil:
			k.over = true
			k.run.failed(rep.Failure)
		default:
			k.over = true
			k.run.answered(&rep, at)
		}
	})
}

// lost tells the caller that its connection broke.
func (k *simCall) lost() {
	if k.over {
		return
	}
	k.over = true
	k.s.after(k.s.draw(5*time.Millisecond), func() {
		switch {
		case k.answer != nil:
			k.answer(failure.LeaderLost)
		case !k.run.over:
			k.run.lost()
		}
	})
}

// drop is the end of the call by its caller. The member hears of it.
func (k *simCall) drop(how frame.Departure) {
	k.over = true
	if !k.sent || k.dropped { // a caller leaves only once
		return
	}
	k.dropped = true
	m, life := k.m, k.life
	m.s.after(m.s.delay(), func() {
		switch {
		case !m.alive || m.life != life:
			m.s.oracle.callerLeft(k)
		case k.c.Cancel():
			m.request(func(r *replica.Replica) {
				m.s.oracle.callerLeft(k)
				r.Leave(k.c, how)
			})
		}
	})
}
