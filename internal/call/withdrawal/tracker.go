// Package withdrawal decides when a client may withdraw a cancelled Acquire.
//
// A withdrawal ends whatever its RequestID has: a wait, or a grant. Calls with the same
// RequestID share both. So a client withdraws only when the last of these calls has
// ended, and only if none of them was granted the lock. While it withdraws, it refuses
// new calls with that RequestID. It also spares a grant that an earlier call has returned.
// The lock table spares the grants of other clients: see askerOf.
//
//	call := withdrawal.Call{Key: key, Context: ctx}
//	if !tracker.Start(&call) {
//		return refused
//	}
//	defer tracker.Finish(&call)
//	call.Outcome = acquire(call.Asker)
package withdrawal

import (
	"context"
	"sync"
)

// Key is what calls with one RequestID have in common.
type Key struct{ Lock, Client, Request string }

// Outcome is how a call has ended.
type Outcome uint8

const (
	// Failed means that the call has no grant, and needs no withdrawal.
	Failed Outcome = iota
	// Unsure means that it may have left a wait or a grant, and that its caller may repeat it.
	Unsure
	// Cancelled means that its caller gave up, and that it may have left a wait or a grant.
	Cancelled
	// Granted means that its caller is told of a grant.
	Granted
	// givenUp means that a Request was abandoned. Nobody uses a grant that a call was told of.
	givenUp
)

// Tracker knows the calls and withdrawals of one client that are under way.
// Its methods may be called concurrently, and do not block.
type Tracker struct {
	// Withdraw starts a withdrawal with the values of a call's context. It must not block, and
	// must have Done called at its end.
	Withdraw func(caller context.Context, key Key, asker uint64)
	// Client is nil unless the client's Close withdraws what it has not delivered.
	Client Client

	mu          sync.Mutex
	calls       map[Key]overlap
	withdrawals map[Key]underWay

	newer, older grants // when newer is full, it replaces older
	asker        uint64 // 0 until it is needed
}

// overlap is the calls of one key since none of them was running.
type overlap struct {
	running int
	outcome Outcome // the greatest of those that have ended
	asker   uint64  // the Tracker's may change before the withdrawal
}

// underWay is a withdrawal that has begun.
type underWay struct {
	asker uint64
	next  func() // starts another withdrawal of the key, or is nil
}

// begin counts a call in. It returns false while the key is being withdrawn: the
// caller must refuse the call then, and must not call end.
func (t *Tracker) begin(key Key) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, underWay := t.withdrawals[key]; underWay {
		return false
	}
	if t.calls == nil {
		t.calls, t.withdrawals = map[Key]overlap{}, map[Key]underWay{}
	}
	o := t.calls[key]
	if o.running++; o.running == 1 {
		o.asker = t.newestAsker()
	}
	t.calls[key] = o
	return true
}

// end counts a call out. If it returns true, the caller must withdraw the key, and
// call Done afterwards.
func (t *Tracker) end(key Key, outcome Outcome) (withdraw bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	o := t.calls[key]
	o.running--
	o.outcome = max(o.outcome, outcome)
	if o.running > 0 {
		t.calls[key] = o
		return false
	}
	delete(t.calls, key)
	if o.outcome != Cancelled && o.outcome != givenUp {
		return false
	}
	if o.outcome == givenUp {
		o.asker = 0
	}
	t.withdrawals[key] = underWay{asker: o.asker}
	return true
}

// Done says that the withdrawal of a key has ended, or was given up.
func (t *Tracker) Done(key Key) {
	t.mu.Lock()
	next := t.withdrawals[key].next
	if next == nil {
		delete(t.withdrawals, key)
		t.mu.Unlock()
		return
	}
	t.withdrawals[key] = underWay{}
	t.mu.Unlock()
	next()
}

// follow lets Done start the next withdrawal of a key. It returns false if none is under way,
// or if neither has an asker: then the next would only repeat the first.
func (t *Tracker) follow(key Key, next func(), nextHasAsker bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	w, ok := t.withdrawals[key]
	if !ok || w.asker == 0 && !nextHasAsker {
		return false
	}
	w.next = next
	t.withdrawals[key] = w
	return true
}

// Withdrawals is how many are under way.
func (t *Tracker) Withdrawals() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.withdrawals)
}
