package client

import (
	"context"
	"errors"
	"sync"
)

const (
	// narrowWindow is how many leases of a set renew at once while none succeeds.
	narrowWindow = maxCallsAtOnce
	// wideWindow is twice the commands that a leader can have in flight. So its next write is full, although
	// the answers to the last one have just left. More renewals would only wait there.
	wideWindow = 16 * maxCallsAtOnce
)

// renewalWindow bounds the renewals of a set that have not succeeded yet, because each has several goroutines.
//
// A lease keeps its place through its retries and hedged renewals. Those fail only if the cluster serves
// nobody, so the other leases lose only one write by waiting. After a success, the window is wide until no
// lease waits: with a fixed size, a slow cluster could not renew them all in the time that an outage has left.
//
// A lease that waits has no goroutine, and its alarm is set. A nil window bounds nothing.
type renewalWindow struct {
	mu      sync.Mutex // no holder's mutex is taken under it
	places  map[*holder]bool
	waiting []*holder
	isWide  bool
	failure error // of the last renewal; nil if it succeeded
}

func newRenewalWindow() *renewalWindow { return &renewalWindow{places: map[*holder]bool{}} }

// enter reports whether l has a place. Otherwise the window calls l.renewNow when it has one.
func (w *renewalWindow) enter(l *holder) bool {
	if w == nil {
		return true
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.places[l] && !w.hasRoom() {
		w.waiting = append(w.waiting, l)
		return false
	}
	w.places[l] = true
	return true
}

// noteRenewal takes in the outcome of any renewal of l.
func (w *renewalWindow) noteRenewal(l *holder, err error) {
	if w == nil || errors.Is(err, context.Canceled) {
		return
	}
	w.mu.Lock()
	w.failure = err
	w.mu.Unlock()
	if err == nil {
		w.leave(l, true)
	}
}

// lastFailure explains the end of a lease that has made no renewal of its own.
func (w *renewalWindow) lastFailure() error {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failure
}

// leave follows a renewal that has succeeded, and the end of a lease.
func (w *renewalWindow) leave(l *holder, renewed bool) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.places, l)
	w.isWide = w.isWide || renewed
	for ; len(w.waiting) > 0 && w.hasRoom(); w.waiting = w.waiting[1:] {
		w.places[w.waiting[0]] = true
		go w.waiting[0].renewNow()
	}
	if len(w.waiting) == 0 {
		w.waiting, w.isWide = nil, false
	}
}

func (w *renewalWindow) hasRoom() bool {
	return len(w.places) < narrowWindow || w.isWide && len(w.places) < wideWindow
}
