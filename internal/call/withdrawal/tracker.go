// Package withdrawal decides when a client may withdraw a cancelled Acquire.
//
// A withdrawal ends whatever its RequestID has: a wait, or a grant. Calls with the same
// RequestID share both. So a client withdraws only when the last of these calls has
// ended, and only if none of them was granted the lock. While it withdraws, it refuses
// new calls with that RequestID. It also spares a grant that an earlier call has returned.
// The lock table spares the grants of other clients: see Call.asker.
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
	withdrawals int // those of calls that are being withdrawn

	newer, older grants // when newer is full, it replaces older
	asker        uint64 // 0 until it is needed
}

// overlap is the calls of one key since none of them was running, and then their withdrawal.
type overlap struct {
	running int     // 0 during the withdrawal
	outcome Outcome // the greatest of those that have ended
	asker   uint64  // the Tracker's may change before the withdrawal
	next    func()  // starts another withdrawal of the key, or is nil
}

// begin counts a call in, and returns the asker of its key. That is 0 while the key is being
// withdrawn: the caller must refuse the call then, and must not call end.
func (t *Tracker) begin(key Key) (asker uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.calls == nil {
		t.calls = map[Key]overlap{}
	}
	o, known := t.calls[key]
	if !known {
		o.asker = t.newestAsker()
	} else if o.running == 0 {
		return 0
	}
	o.running++
	t.calls[key] = o
	return o.asker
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
	if o.outcome != Cancelled && o.outcome != givenUp {
		delete(t.calls, key)
		return false
	}
	if o.outcome == givenUp {
		o.asker = 0
	}
	t.calls[key] = o
	t.withdrawals++
	return true
}

// Done says that the withdrawal of a key has ended, or was given up.
func (t *Tracker) Done(key Key) {
	t.mu.Lock()
	next := t.calls[key].next
	if next == nil {
		delete(t.calls, key)
		t.withdrawals--
		t.mu.Unlock()
		return
	}
	t.calls[key] = overlap{}
	t.mu.Unlock()
	next()
}

// follow lets Done start the next withdrawal of a key. It returns false if none is under way,
// or if neither has an asker: then the next would only repeat the first.
func (t *Tracker) follow(key Key, next func(), nextHasAsker bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	w, ok := t.calls[key]
	if !ok || w.running > 0 || w.asker == 0 && !nextHasAsker {
		return false
	}
	w.next = next
	t.calls[key] = w
	return true
}

// TakeOver goes on with a withdrawal that another client of this process could not finish. It leaves the
// key alone while a call of this client waits for it, or has returned its grant.
func (t *Tracker) TakeOver(caller context.Context, key Key, asker uint64) {
	t.mu.Lock()
	_, isInUse := t.calls[key]
	isGranted := t.newer.tokens[key] != 0 || t.older.tokens[key] != 0
	if isInUse || isGranted {
		t.mu.Unlock()
		return
	}
	if t.calls == nil {
		t.calls = map[Key]overlap{}
	}
	t.calls[key] = overlap{asker: asker}
	t.withdrawals++
	t.mu.Unlock()
	t.Withdraw(caller, key, asker)
}

// Withdrawals is how many are under way.
func (t *Tracker) Withdrawals() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.withdrawals
}
