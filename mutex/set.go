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
	// ErrNotLocked is returned for a name that no Lock or TryLock of this Set holds.
	ErrNotLocked = errors.New("mutex is not locked")

	// ErrClosed is returned by the calls of a closed Set. It is also the cause of its holders' contexts.
	ErrClosed = errors.New("set of mutexes is closed")
)

// releaseGrace is how long the Set waits for a release that no caller's context bounds.
const releaseGrace = 5 * time.Second

// Set has a mutex for each name. The name is that of the lock in the cluster. Mutexes are not
// reentrant. All methods may be called from any number of goroutines.
//
// The callers of a name share one request to the cluster. The Set's calls have the context values
// of a caller that waits or is inside, or else of the last one. If the cluster refuses those credentials
// for a renewal or a release, the Set uses those with which it has acquired the lock.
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

// New returns a Set. Share it in your process: two sets exclude each other through the cluster.
// Close it before you close locks.
func New(locks client.RaftLockClient, opts ...Option) *Set {
	s := &Set{locks: locks, clock: clientenv.Clock(locks).Shared(), closed: make(chan struct{}), running: inflight.NewCounter()}
	s.ttl, s.turn = 30*time.Second, 10*time.Millisecond
	for _, opt := range opts {
		opt(&s.options)
	}
	s.terms = []client.HoldOption{client.WithTTL(s.ttl), client.WithMetadata(s.metadata)}
	s.instance = clientenv.Instance(locks)
	if s.keep > 0 {
		s.clientID = client.NewClientID(keeperPrefix)
	} else {
		s.clientID = client.NewClientID("")
	}
	s.mu.names, s.mu.cold = map[string]*entry{}, map[string]clock.Timer{}
	return s
}

// Do calls fn while it holds a name. It waits until ctx ends, or for the time of WithWait. fn and the
// errors are as in client.Do: fn must stop when its context ends, and send the token with every write.
//
// Callers are served in order, except in a backlog in which deadlines interrupt the work.
// See the package comment.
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

// Lock waits for a name, and holds it until Unlock. The end of ctx ends the wait, but not the
// hold. The errors are those of client.Hold. Use Do where you can.
//
// The lock can be lost meanwhile: do the work with the context and the token of Holder.
func (s *Set) Lock(ctx context.Context, name string) error {
	_, err := s.enter(ctx, name, byLock)
	return err
}

// TryLock is Lock, but reports false if somebody uses the name. If another Set keeps it, TryLock asks it
// back. It waits for half a second plus five times the cluster's response time, and 3 s at most. That
// may not be enough with members of an older build. An outage is an error.
func (s *Set) TryLock(ctx context.Context, name string) (bool, error) {
	_, err := s.enter(ctx, name, byTry)
	if errors.Is(err, client.ErrLockHeld) {
		return false, nil
	}
	return err == nil, err
}

// Holder returns the context and the token of the caller that has locked a name. Only that caller should
// ask. The context has the values of the one given to Lock, and is otherwise as client.Held.Context.
// client.Wanted tells it of waiters in the cluster, but not of this Set's other callers.
// The error is ErrNotLocked.
func (s *Set) Holder(name string) (_ context.Context, token int64, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u, err := s.lockedUse(name)
	if err != nil {
		return nil, 0, err
	}
	return u.ctx, u.grant.held.Token(), nil
}

// Unlock lets the next caller have a name. Until then the name is closed to this Set's other callers,
// even if its lock is lost. So a late Unlock cannot free the lock of another goroutine.
//
// It returns an error around client.ErrLockLost if the lock was lost, and ErrNotLocked if there is
// nothing to unlock. A failed release is no error: it goes on in the background. Never repeat an Unlock.
//
// With Keep, the grant is passed on only if neither ctx nor the context of Lock has ended. So if
// your work has failed, and a write may still be on its way, unlock with a cancelled context.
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

// Close releases all locks. It ends the waits and the holders' contexts with ErrClosed, and
// waits until the holders have left. If ctx ends first, it returns an error, and they keep their
// locks until they leave: their work may go on. Close waits for releases for up to 5 s beyond ctx.
// After that, they go on in the background.
//
// Close may be called again. It does not close the client.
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
