package mutex

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
)

const (
	// keeperPrefix begins the ClientID of a Set with Keep. So a refusal tells a try whether to ask back.
	keeperPrefix = "mutex-keep"
	// A try waits askBack for a kept lock, plus the time of askBackCalls calls to the cluster: the keeper
	// has to hear of it, and to release. A call counts with at most askBack, because it may span an election.
	askBack      = 500 * time.Millisecond
	askBackCalls = 5
)

// request is one acquire of a Set, for all callers of a queue. It runs until the last one has left.
type request struct {
	entry    *entry
	queue    *queue
	clientID string
	ctx      *sharedContext
	load     atomic.Pointer[callctx.Load] // nil until a client of this module has passed it on
	wrapped  atomic.Bool                  // it has reached a client of this module through a wrapper

	done chan struct{}
	err  error // is set before done is closed

	reading bool // a read of the holder is under way; the Set's mutex guards this
}

// panicError carries a panic of the client's wrapper to a caller, whose program may recover from it.
type panicError struct{ value any }

func (p panicError) Error() string {
	return fmt.Sprintf("the client panicked or called runtime.Goexit: %v", p.value)
}

// ask starts a request for a queue that needs one. It needs the mutex.
func (s *Set) ask(e *entry, q *queue) {
	if q.Len() == 0 || q.request != nil {
		return
	}
	starter := q.next(e.margin.Duration)
	q.request = &request{entry: e, queue: q, ctx: newSharedContext(starter, queueScope{s, q}), done: make(chan struct{})}
	q.request.clientID = diagnostics.WithInstance(s.nextClientID(), s.instance)
	s.running.Begin()
	go s.run(q.request)
}

// nextClientID is the same for all requests with Keep, and otherwise new, as in client.Hold. It needs the mutex.
func (s *Set) nextClientID() string {
	if s.keep > 0 {
		return s.clientID
	}
	s.mu.requests++
	return s.clientID + strconv.FormatUint(s.mu.requests, 10)
}

func (s *Set) run(r *request) {
	defer s.running.End()
	var g *grant
	defer func() {
		if g == nil && r.err == nil {
			r.err = panicError{recover()}
		}
		needed := s.settle(r, g)
		close(r.done)
		if g != nil && !needed {
			g.abandon()
		}
	}()
	held, err := s.hold(r)
	if err != nil {
		r.err = err
		return
	}
	g = s.newGrant(r, held)
}

// settle passes a request's grant or error on. It reports false if the request was withdrawn.
func (s *Set) settle(r *request, g *grant) bool {
	e, q := r.entry, r.queue
	s.mu.Lock()
	defer s.mu.Unlock()
	if q.request != r {
		return false
	}
	q.withdraw(context.Canceled) // ends a read of the holder
	switch {
	case g != nil:
		s.adopt(e, g)
		e.admit(q)
	case q == &e.tries && concernsAll(r.err):
		q.refuseAll(r.err)
	case r.ctx.starter.position != nil: // its credentials may be the reason, so the others ask again
		q.answer(r.ctx.starter, r.err)
	}
	s.advance(e)
	return true
}

// concernsAll reports whether a try would have failed so for any caller.
func concernsAll(err error) bool {
	return errors.Is(err, client.ErrLockHeld) || errors.Is(err, client.ErrTimeout) ||
		errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrLeaderUnavailable)
}

// hold asks the cluster. A try that finds the lock in use fails with client.ErrLockHeld.
func (s *Set) hold(r *request) (*client.Held, error) {
	e := r.entry
	direct := callctx.IsDirect(s.locks)
	ctx := callctx.Options{
		Patient:    true, // each caller has its own limit, and the last one ends the request
		OnAcquire:  func() { r.wrapped.Store(!direct) },
		OnAdmitted: func(load callctx.Load) { r.load.Store(&load) },
		NeededUntil: func() time.Time {
			s.mu.Lock()
			defer s.mu.Unlock()
			return r.queue.lastDeadline()
		},
	}.In(r.ctx)
	hold := func(wait ...client.HoldOption) (*client.Held, error) {
		return client.Hold(ctx, s.locks, e.name, slices.Concat(s.terms, wait, []client.HoldOption{client.WithClientID(r.clientID)})...)
	}
	if r.queue == &e.waiters {
		return hold()
	}
	asked := s.clock.Now()
	held, err := hold(client.NoWait())
	if !errors.Is(err, client.ErrLockHeld) || !s.asksBack(e, err) {
		return held, err
	}
	held, err = hold(client.WithWait(askBack + askBackCalls*min(s.clock.Now().Sub(asked), askBack)))
	if errors.Is(err, client.ErrWaitQueueFull) {
		return nil, fmt.Errorf("%w: %w", client.ErrLockHeld, err)
	}
	return held, err
}

// asksBack takes in a refusal, and reports whether a short wait may get the lock. Its holder must be
// a Set with Keep, unless a policy hides it. And no caller of this Set may be ahead.
func (s *Set) asksBack(e *entry, refusal error) bool {
	told, _ := errors.AsType[*client.ClientError](refusal)
	owner := cmp.Or(told, new(client.ClientError)).Details["owner_id"]
	s.mu.Lock()
	defer s.mu.Unlock()
	e.owner, e.busyAt = owner, s.clock.Now()
	return e.waiters.Len() == 0 && (strings.Contains(owner, keeperPrefix+"-") || owner == "(hidden)")
}

// failure waits for the end of a withdrawn request, and returns its error. r may be nil.
func (r *request) failure() error {
	if r == nil {
		return nil
	}
	<-r.done
	return r.err
}
