package mutex

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/inflight"
	"github.com/raftlock/raftlock/internal/call/clientenv"
)

var (
	// ErrNotLocked is returned by Unlock and Holder if the name is not currently locked by this
	// Set's Lock or TryLock.
	ErrNotLocked = errors.New("mutex is not locked")

	// ErrClosed is returned by attempts to lock a closed Set. It is also the cause with which Close
	// cancels the holders' contexts.
	ErrClosed = errors.New("set of mutexes is closed")
)

// releaseGrace is how long the Set waits for a release that no caller's context bounds.
const releaseGrace = 5 * time.Second

// Set is a collection of named mutexes. Each one uses the cluster's lock of the same name, and is
// not reentrant. A Set is safe for concurrent use.
//
// All callers of a name share one request to the cluster, which keeps its queue position as long as
// any of them waits. If the process freezes, the position lapses about 2 s after the last deadline
// that the Set knew when it asked. It does not lapse if one of those callers had no deadline.
//
// The shared request matters if your client reads credentials from the context. Suppose that the
// Set sends it with Alice's context values. If Alice gives up, Bob gets that grant.
//
//   - The policy does not check Bob. If you rely on that check, use client.Do, or one Set for each
//     identity.
//   - Credentials must outlive their caller. The Set renews and releases with Bob's values. If the
//     cluster rejects them, it tries Alice's, which must still be valid.
//   - With [Keep], they must stay valid while the lock is kept, because an idle lock uses the values
//     of its last caller. Do not pass a context that your framework reuses: with gin, pass
//     c.Request.Context().
//
// A wrapper of the client might choose the lock's name or the cluster from the context. So behind
// any wrapper, including oteltrace, Bob first renews Alice's grant with his own context, and
// requests a new one if that fails. Keep skips this check, so with Keep, never choose the name or
// the cluster from the context.
type Set struct {
	options
	locks    client.RaftLockClient
	clock    clock.Clock
	terms    []client.HoldOption
	clientID string
	instance string

	closed  chan struct{}     // is closed under mu
	running *inflight.Counter // requests, grants until they are released, and keepers

	mu struct {
		sync.Mutex
		names map[string]*entry      // those with a caller or a grant
		kept  list.List              // of *entry, by the end of their last use; it has all idle ones
		cold  map[string]clock.Timer // those that are not kept until their timer fires

		requests uint64 // so far
	}
}

// New returns a [Set] that uses the given client. Share one Set within a process: two sets also
// exclude each other, but only through the cluster. Close the Set before you close the client.
func New(locks client.RaftLockClient, opts ...Option) *Set {
	s := &Set{locks: locks, clock: clientenv.Clock(locks).Shared(), closed: make(chan struct{}), running: inflight.NewCounter()}
	s.turn = 10 * time.Millisecond
	for _, opt := range opts {
		opt(&s.options)
	}
	s.terms = []client.HoldOption{client.WithMetadata(s.metadata)}
	if s.ttl != 0 {
		s.terms = append(s.terms, client.WithTTL(s.ttl))
	}
	s.instance = clientenv.Instance(locks)
	if s.keep > 0 {
		s.clientID = client.NewClientID(keeperPrefix)
	} else {
		s.clientID = client.NewClientID("")
	}
	s.mu.names, s.mu.cold = map[string]*entry{}, map[string]clock.Timer{}
	return s
}

// Do locks the named mutex, calls fn, and unlocks it. It waits until ctx ends, or until the limit
// set by [WithWait]. As with [client.Do], fn must stop when its context is cancelled, and pass the
// fencing token with every write. The errors are also those of client.Do.
//
// Callers are served in order, with the exceptions in the package documentation.
func (s *Set) Do(ctx context.Context, name string, fn func(ctx context.Context, token int64) error) (err error) {
	if fn == nil {
		return badArgument("fn", nil, "must not be nil")
	}
	u, err := s.enter(ctx, name, byDo)
	if err != nil {
		return err
	}
	succeeded := false // also if fn panics
	defer func() {
		if loss, _ := s.leave(u.ctx, u, succeeded); loss != nil && !errors.Is(err, loss) {
			err = errors.Join(err, loss)
		}
	}()
	err = fn(u.ctx, u.grant.held.Token())
	succeeded = err == nil
	return err
}

// Lock locks the named mutex until [Set.Unlock] is called. ctx limits only the wait. It returns the
// errors of [client.Hold]. Prefer [Set.Do] where possible.
//
// The lock can be lost before Unlock, so do the work with the context and fencing token from
// [Set.Holder].
func (s *Set) Lock(ctx context.Context, name string) error {
	_, err := s.enter(ctx, name, byLock)
	return err
}

// TryLock is like [Set.Lock], but returns false if the mutex is in use. It returns an error if the
// cluster is unreachable.
//
// If another Set has cached the lock with [Keep], TryLock asks it to release the lock. It then
// waits for up to half a second plus five times the cluster's response time, and at most 3 s.
func (s *Set) TryLock(ctx context.Context, name string) (bool, error) {
	_, err := s.enter(ctx, name, byTry)
	if errors.Is(err, client.ErrLockHeld) {
		return false, nil
	}
	return err == nil, err
}

// Holder returns the context and fencing token for work under a mutex that was locked with
// [Set.Lock] or [Set.TryLock]. Only the caller that locked it should call Holder. If the mutex is
// not locked, it returns [ErrNotLocked].
//
// The context behaves like [client.Held.Context], and has the values of the context passed to Lock.
// With it, [client.Wanted] reports waiters in the cluster, but not other callers of this Set.
func (s *Set) Holder(name string) (_ context.Context, token int64, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u, err := s.lockedUse(name)
	if err != nil {
		return nil, 0, err
	}
	return u.ctx, u.grant.held.Token(), nil
}

// Unlock unlocks the named mutex. Call it exactly once for each successful Lock or TryLock. Other
// callers of this Set wait until then, even if the lock was lost, so a late Unlock cannot release
// another goroutine's lock.
//
// The error wraps [client.ErrLockLost] if the lock was lost, or [ErrNotLocked] if the mutex was not
// locked. A failed release is not an error, and is retried in the background.
//
// With [Keep], the grant is reused only if neither ctx nor the context passed to Lock has ended. If
// your work failed and a write may still be in flight, pass a cancelled context, so that the next
// caller gets a new fencing token.
func (s *Set) Unlock(ctx context.Context, name string) error {
	s.mu.Lock()
	u, err := s.lockedUse(name)
	if err == nil {
		u.byName = false // a second Unlock finds nothing
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	loss, failure := s.leave(ctx, u, ctx.Err() == nil && u.caller.Err() == nil)
	if loss == nil && wasGone(failure) {
		return fmt.Errorf("%w: %w", client.ErrLockLost, failure)
	}
	return loss
}

// wasGone reports whether a release has found that its grant was over.
func wasGone(err error) bool {
	return errors.Is(err, client.ErrLockLost) || errors.Is(err, client.ErrNotLockOwner) ||
		errors.Is(err, client.ErrVersionMismatch) || errors.Is(err, client.ErrLockNotFound)
}

// lockedUse needs the mutex.
func (s *Set) lockedUse(name string) (*use, error) {
	if e := s.mu.names[name]; e != nil && e.use != nil && e.use.byName {
		return e.use, nil
	}
	return nil, fmt.Errorf("%w: %q", ErrNotLocked, name)
}

// Close releases all locks. It fails waiting calls and cancels the holders' contexts with
// [ErrClosed], and waits for the holders to finish. If ctx ends while a holder is still working,
// Close returns an error, and each holder keeps its lock until it finishes. If only releases are
// pending when ctx ends, Close waits up to 5 s more and returns nil. Unfinished releases continue
// in the background.
//
// Close may be called again. It does not close the client. If you close an embedded member first,
// the Set releases its idle locks, and the member waits up to 20 s for work whose context has ended.
func (s *Set) Close(ctx context.Context) error {
	for _, u := range s.shut() {
		u.cancel(ErrClosed)
	}
	done := s.running.Busy.Done()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	if inside := s.countInside(); inside > 0 {
		return fmt.Errorf("close mutexes: %d are still in use: %w", inside, ctx.Err())
	}
	s.clock.Sleep(s.running.Busy, releaseGrace)
	return nil
}

// shut refuses new callers, ends the waits, and releases what is idle. It returns who is at work.
func (s *Set) shut() (working []*use) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !chans.IsClosed(s.closed) {
		close(s.closed)
		s.running.Close()
	}
	for _, e := range s.mu.names {
		s.advance(e)
		if e.use != nil && e.use.ctx != nil {
			working = append(working, e.use)
		}
		if e.use == nil && e.grant != nil {
			s.retire(e)
		}
	}
	for _, timer := range s.mu.cold {
		timer.Stop()
	}
	clear(s.mu.cold)
	return working
}

func (s *Set) countInside() (inside int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.mu.names {
		if e.use != nil {
			inside++
		}
	}
	return inside
}
