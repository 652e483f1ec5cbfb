package mutex

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/pb"
)

// How a caller waits, and what it is told if it waits in vain.

const (
	// A wait that times out blames a holder who was seen within seenLately, and otherwise the cluster.
	seenLately = time.Second
	// readAhead is how long before the end of a wait the holder is read, at most.
	readAhead = seenLately / 2
)

// await returns when a queued caller has the entry, or has left the queue.
func (s *Set) await(u *use) (err error) {
	wait := u.caller
	if s.wait > 0 {
		if u.waitUntil.IsZero() {
			u.waitUntil = s.clock.Now().Add(s.wait)
		}
		var cancel context.CancelFunc
		wait, cancel = s.clock.WithTimeout(wait, u.waitUntil.Sub(s.clock.Now()))
		defer cancel()
	}
	if left, limited := s.clock.Left(wait); limited && u.how != byTry {
		defer s.clock.AfterFunc(left-min(left/2, readAhead), func() { s.readHolder(u.entry) }).Stop()
	}
	select {
	case err = <-u.answer:
		if err != nil {
			break
		}
		if ended := cmp.Or(s.verify(wait, u), u.caller.Err()); ended != nil {
			err = s.giveUp(u, ended)
		}
	case <-wait.Done():
		err = s.giveUp(u, wait.Err())
	}
	if p, ok := err.(panicError); ok && p.value != nil {
		panic(p.value)
	}
	return err
}

// giveUp ends a wait because of a context's error. The last caller withdraws the request.
func (s *Set) giveUp(u *use, why error) error {
	e, q := u.entry, u.queue()
	var withdrawn *request
	s.mu.Lock()
	owner, busy := e.owner, e.use != nil || s.clock.Now().Sub(e.busyAt) <= seenLately
	switch {
	case e.use == u: // its turn has come too late
		s.pass(e)
	case u.position == nil:
		s.mu.Unlock()
		return <-u.answer
	default:
		q.remove(u)
		if q.Len() == 0 {
			withdrawn = q.withdraw(why)
		}
		s.advance(e)
	}
	s.mu.Unlock()
	told := withdrawn.failure()
	switch {
	case why == context.DeadlineExceeded && busy:
		err := heldError(e.name, owner, u.caller.Err())
		if errors.Is(told, callctx.ErrNested) && withdrawn.ctx.starter == u {
			return fmt.Errorf("%w; %w", err, callctx.ErrNested)
		}
		return err
	case told != nil:
		return told
	case why == context.DeadlineExceeded:
		return &waitError{e.name, "no answer from the cluster", client.NewClientError("Acquire", errTimedOut, pb.ErrorCode_TIMEOUT, nil)}
	}
	return endedError(e.name, why)
}

// readHolder lets a wait that is about to end tell a busy lock from an outage: the request goes on,
// so it brings no answer. Callers share the read, and an overloaded client makes none.
func (s *Set) readHolder(e *entry) {
	s.mu.Lock()
	r := e.waiters.request
	if r == nil || r.reading || s.clock.Now().Sub(e.busyAt) < readAhead {
		s.mu.Unlock()
		return
	}
	r.reading = true
	s.running.Join()
	s.mu.Unlock()
	defer s.running.End()

	owner := s.otherHolder(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	r.reading = false
	if owner != "" && e.waiters.request == r {
		e.owner, e.busyAt = owner, s.clock.Now()
	}
}

// otherHolder returns "" unless the cluster names a holder other than the request.
func (s *Set) otherHolder(r *request) string {
	if load := r.load.Load(); load == nil || (*load).IsOverloaded() {
		return ""
	}
	ctx, cancel := s.clock.WithTimeout(r.ctx, seenLately)
	defer cancel()
	info, err := s.locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: r.entry.name})
	if err != nil || info == nil || strings.HasSuffix(info.OwnerID, r.clientID) {
		return ""
	}
	return info.OwnerID
}

var (
	errTimedOut  = fmt.Errorf("%w: %w", client.ErrTimeout, context.DeadlineExceeded)
	errStillHeld = fmt.Errorf("%w: %w", client.ErrTimeout, client.ErrLockHeld)
)

// waitError is a timeout in words for people, around the error that client.Hold would give programs.
type waitError struct {
	name, reason string
	err          error
}

func (e *waitError) Unwrap() error { return e.err }
func (e *waitError) Error() string {
	return fmt.Sprintf("did not get lock %q in time: %s", e.name, e.reason)
}

// heldError is the error of a wait for a busy lock. ended is nil if WithWait has ended it.
func heldError(name, owner string, ended error) error {
	err, reason, details := errStillHeld, "behind another caller of this process", failure.OutcomeNotAcquired.Details()
	if ended != nil {
		err = fmt.Errorf("%w: %w", err, ended)
	}
	if owner != "" {
		reason, details["owner_id"] = "held by "+owner, owner
	}
	return &waitError{name, reason, client.NewClientError("Acquire", err, pb.ErrorCode_TIMEOUT, details)}
}

// endedError is the error of a caller whose context has ended. A deadline is a timeout, as in client.Hold.
func endedError(name string, why error) error {
	if why == context.DeadlineExceeded {
		why = errTimedOut
	}
	return fmt.Errorf("did not get lock %q: %w", name, why)
}
