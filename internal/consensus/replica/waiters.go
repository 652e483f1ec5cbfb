package replica

import (
	"cmp"
	"maps"
	"slices"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// waiters holds a leader's calls while their commands wait in a lock's queue.
type waiters struct {
	attached map[uint64]*attachment // by the waiter's number
	// forwarded are the calls that other members can cancel, such as waits and repeated acquires.
	forwarded map[forwardedID]*Call
	ofMember  map[uint64]int // how many of them each member has

	extra   load             // the calls of each waiter beyond freeCalls
	extraOf map[string]load  // the same for each identity
	crowded map[waiterID]int // how many waiters of that name have freeCalls calls, or more
}

// freeCalls is how many calls a waiter may always have: one, and its repeat after a lost
// connection. The table counts a waiter once, so further calls need a limit of their own.
const freeCalls = 2

// waiterID is what a call knows of its waiter before it is applied.
type waiterID struct {
	lock string
	id   command.Caller
}

func (c *Call) waiterID() waiterID { return waiterID{c.Cmd.Lock, c.Cmd.Caller()} }

// attachment is a waiter of the table, with the calls that wait for it. Calls of one
// caller share it. It lives until the wait ends, or until its last call has left.
type attachment struct {
	lock  string
	id    command.Caller
	claim uint64 // the newest claim of any of the calls
	calls []*Call
}

// forwardedID names a forwarded call: its member, and its number there.
type forwardedID struct{ member, id uint64 }

func newWaiters() waiters {
	return waiters{
		attached: map[uint64]*attachment{}, crowded: map[waiterID]int{}, extraOf: map[string]load{},
		forwarded: map[forwardedID]*Call{}, ofMember: map[uint64]int{},
	}
}

// refuses reports whether a call would be an extra one of its waiter, with no room for it.
func (w *waiters) refuses(c *Call, limit int) bool {
	return c.waits() && w.noRoom(c, limit) && w.crowded[c.waiterID()] > 0
}

// isFull is refuses for a call that was applied, and so knows its waiter's number.
func (w *waiters) isFull(c *Call, waiter uint64, limit int) bool {
	return w.noRoom(c, limit) && w.attached[waiter] != nil && len(w.attached[waiter].calls) >= freeCalls
}

// noRoom reports whether there are too many extra calls: in all, or for the quota of a call's identity.
func (w *waiters) noRoom(c *Call, limit int) bool {
	identity, _ := command.IdentityOf(c.Cmd.Client)
	own, quota := w.extraOf[identity], c.Cmd.Quota
	return w.extra.full(limit) ||
		quota.Waiters > 0 && int64(own.calls) >= quota.Waiters || quota.Bytes > 0 && int64(own.bytes) >= quota.Bytes
}

// countExtra is count for an extra call.
func (w *waiters) countExtra(c *Call, sign int) {
	w.extra.add(c, sign)
	identity, ok := command.IdentityOf(c.Cmd.Client)
	if !ok {
		return
	}
	own := w.extraOf[identity]
	if own.add(c, sign); own.calls == 0 {
		delete(w.extraOf, identity)
	} else {
		w.extraOf[identity] = own
	}
}

// count counts the call in a slot of a waiter in, or out with a sign of -1.
func (w *waiters) count(a *attachment, slot, sign int) {
	switch {
	case slot >= freeCalls:
		w.countExtra(a.calls[slot], sign)
	case slot == freeCalls-1:
		key := waiterID{a.lock, a.id}
		if w.crowded[key] += sign; w.crowded[key] == 0 {
			delete(w.crowded, key)
		}
	}
}

// attach keeps a call whose command got res, a place in a queue.
func (w *waiters) attach(c *Call, res *command.Result) {
	if w.attached[res.Waiter] == nil {
		w.attached[res.Waiter] = &attachment{lock: c.Cmd.Lock, id: c.Cmd.Caller()}
	}
	w.claim(res)
	a := w.attached[res.Waiter]
	c.stage, c.waiter, c.slot = stageAttached, res.Waiter, len(a.calls)
	a.calls = append(a.calls, c)
	w.count(a, c.slot, 1)
}

// claim notes a newer claim on a waiter. False means that no call waits for it.
func (w *waiters) claim(res *command.Result) bool {
	a := w.attached[res.Waiter]
	if a != nil {
		a.claim = max(a.claim, res.Claim)
	}
	return a != nil
}

// unattach drops a call. If it was the last one of its waiter, it returns the waiter.
func (w *waiters) unattach(c *Call) (orphan *attachment) {
	a := w.attached[c.waiter]
	w.forget(c)
	c.stage = stageNone
	last := len(a.calls) - 1 // the last call moves into the gap: thousands may leave in one turn
	w.count(a, c.slot, -1)
	a.calls[c.slot], a.calls[last].slot = a.calls[last], c.slot
	w.count(a, c.slot, 1)
	w.count(a, last, -1)
	a.calls = slices.Delete(a.calls, last, last+1)
	if cap(a.calls) > 4*max(last, freeCalls) { // the calls that have left no longer count
		a.calls = slices.Clone(a.calls)
	}
	if len(a.calls) > 0 {
		return nil
	}
	delete(w.attached, c.waiter)
	return a
}

// end returns the calls of a waiter whose wait is over.
func (w *waiters) end(waiter uint64) []*Call {
	a := w.attached[waiter]
	if a == nil {
		return nil
	}
	delete(w.attached, waiter)
	for slot := range a.calls {
		w.count(a, slot, -1)
	}
	return a.calls
}

// interruptAll ends every call, because this member leads no more. The waiters keep
// their places in the table, and the calls come back to claim them.
func (w *waiters) interruptAll() (exits []exit) {
	for _, waiter := range slices.Sorted(maps.Keys(w.attached)) { // sorted: a simulation must repeat
		exits = append(exits, failAll(w.attached[waiter].calls, failure.WaitInterrupted)...)
	}
	*w = newWaiters()
	return exits
}

// remember notes a forwarded call that its member can cancel.
func (w *waiters) remember(c *Call) {
	key := forwardedID{c.from, c.id}
	if w.forwarded[key] == nil {
		w.ofMember[c.from]++
	}
	w.forwarded[key] = c
}

func (w *waiters) forget(c *Call) {
	if key := (forwardedID{c.from, c.id}); w.forwarded[key] == c {
		delete(w.forwarded, key)
		if w.ofMember[c.from]--; w.ofMember[c.from] == 0 {
			delete(w.ofMember, c.from)
		}
	}
}

// ofStream lists the forwarded calls that came over one stream, in order.
func (w *waiters) ofStream(member, session uint64) (calls []*Call) {
	if w.ofMember[member] == 0 {
		return nil // spares dropSilent a search at each tick
	}
	for key, c := range w.forwarded {
		if key.member == member && c.session == session {
			calls = append(calls, c)
		}
	}
	slices.SortFunc(calls, func(a, b *Call) int { return cmp.Compare(a.id, b.id) })
	return calls
}

// resultOf is the result with which a wait ends.
func resultOf(ev *fsm.Event) command.Result {
	res := command.Result{Lock: ev.Lock, Waiter: ev.Waiter, Claim: ev.Claim}
	switch ev.Kind {
	case fsm.Granted:
		res.Code = pb.ErrorCode_OK
	case fsm.TimedOut, fsm.Lapsed:
		res.Code = pb.ErrorCode_TIMEOUT
	default:
		res.Code = pb.ErrorCode_NOT_WAITING
	}
	return res
}
