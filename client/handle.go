package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

// LockHandle manages one lock for one client, and keeps track of its fencing token and expiry. It
// is safe for concurrent use.
type LockHandle interface {
	// Acquire acquires the lock for ttl. A zero ttl selects the cluster's default. If wait is true,
	// Acquire waits in the queue until the lock is granted or ctx ends, for at most 24 hours. It also
	// waits through an outage, unless the client's RetryPolicy gives up sooner than the default.
	// Without wait, it tries once. Each call uses a new RequestID, so handles with the same ClientID
	// exclude each other.
	//
	// It returns ErrLockHeld if another caller or this handle already holds the lock, ErrLockLost
	// if the grant expired before the response arrived, or an error of RaftLockClient.Acquire.
	Acquire(ctx context.Context, ttl time.Duration, wait bool) error

	// Release releases the lock. The handle stops holding the lock immediately, even if the call
	// fails. If ctx has already ended, Release uses its own timeout of 5 s.
	//
	// Release may be called again: it returns nil after a success, and retries after a failure.
	// Unless the client is a mock, a failed release is also retried in the background; see
	// Held.Release. A lost lock is released too, in case the cluster still has the grant. If it
	// does not, Release returns an error.
	//
	// It returns ErrNotLockOwner if the handle never held the lock, or an error of
	// RaftLockClient.Release.
	Release(ctx context.Context) error

	// Renew extends the lock's lease to newTTL from now, and never shortens it. It blocks at most
	// until the current lease expires. If the outcome is unknown, the current lease still applies.
	// Once it expires, the lock is permanently lost: if the renewal succeeds after that, the handle
	// releases the lock.
	//
	// If the handle does not hold the lock, the error wraps ErrNotLockOwner, and also ErrLockLost
	// if the lock was lost. Renew can also return the errors of RaftLockClient.Renew. The lock is
	// lost if the cluster reports that the handle no longer holds it, or if the client is closed.
	Renew(ctx context.Context, newTTL time.Duration) error

	// IsHeld reports whether the lock is currently held. It checks the local clock, and neither
	// blocks nor uses the network. It becomes false slightly before the grant expires in the
	// cluster. That margin is 1 % of the lease and at least 50 ms, but no more than half of the
	// lease.
	IsHeld() bool

	// Lock returns a copy of the grant, or nil when IsHeld is false. It does
	// not block.
	Lock() *Lock

	// Close releases the lock if it is held, and cancels a waiting Acquire. Later calls fail with
	// ErrClientClosed. Close takes at most 5 s, and may be called again to retry a failed release.
	// It returns nil if nothing is left to release.
	Close(ctx context.Context) error
}

// These variables let tests replace the handles and renewers of DoWithLock and
// RunWithLock. Use them only in tests, and do not set them while
// either function is running.
var (
	// NewLockHandleFunc creates the handles of DoWithLock and RunWithLock.
	NewLockHandleFunc = func(client RaftLockClient, lockID, clientID string) (LockHandle, error) {
		return NewLockHandle(client, lockID, clientID)
	}

	// NewAutoRenewerFunc creates the renewers of RunWithLock.
	NewAutoRenewerFunc = func(handle LockHandle, interval, ttl time.Duration, opts ...AutoRenewerOption) (AutoRenewer, error) {
		return NewAutoRenewer(handle, interval, ttl, opts...)
	}
)

// NewLockHandle returns a handle for a lock, without acquiring it or contacting the cluster.
// Handles with the same clientID exclude each other.
//
// It returns [ErrInvalidArgument] if client is nil, or if lockID or clientID is empty.
func NewLockHandle(client RaftLockClient, lockID, clientID string) (LockHandle, error) {
	const op = "NewLockHandle"
	switch {
	case client == nil:
		return nil, badArgument(op, "client", nil, "must not be nil")
	case lockID == "":
		return nil, badArgument(op, "lock_id", lockID, "must not be empty")
	case clientID == "":
		return nil, badArgument(op, "client_id", clientID, "must not be empty")
	}
	lockID, clientID = strings.Clone(lockID), strings.Clone(clientID)
	h := &lockHandle{client: client, lockID: lockID, clientID: clientID, turn: make(chan struct{}, 1)}
	h.open, h.shut = context.WithCancelCause(context.Background())
	return h, nil
}

// errShut is why nothing can be done with a handle after its Close: it gave back
// what it held.
var errShut = fmt.Errorf("%w: the handle was closed: %w", ErrClientClosed, errReleased)

type lockHandle struct {
	client           RaftLockClient
	lockID, clientID string
	withinTTL        bool // DoWithLock has it. Other users may let a lock expire on purpose
	underWork        bool // RunWithLock releases the lock itself, when its work has returned

	turn chan struct{}   // one slot: who puts a token in may acquire, and owns won
	won  *holder         // the last grant, also if Acquire gave it up; nil if there was none
	open context.Context // ends with Close
	shut context.CancelCauseFunc

	mu struct {
		sync.Mutex
		lease *holder       // the last one, nil if there was none
		next  chan struct{} // closed when another is stored; nil unless somebody has asked
	}
}

// Clock is the client's.
func (h *lockHandle) Clock() clock.Clock { return clientenv.Clock(h.client) }

func (h *lockHandle) Acquire(ctx context.Context, ttl time.Duration, wait bool) error {
	const op = "Acquire"
	if ttl < 0 {
		return badArgument(op, "ttl", ttl, "must not be negative")
	}
	if h.open.Err() != nil {
		return shutError(op)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(h.open, func() { cancel(errShut) })()
	if err := h.takeTurn(ctx, wait); err != nil {
		return err
	}
	defer func() { <-h.turn }()
	l, err := h.acquire(ctx, ttl, wait)
	if err != nil && h.open.Err() != nil {
		if err = withoutCancel(err); err == nil {
			return shutError(op)
		}
		return NewClientError(op, fmt.Errorf("%w: %w", errShut, err), pb.ErrorCode_UNAVAILABLE, nil)
	}
	if err != nil {
		return err
	}
	set := holderSet{l}
	if err = set.handOver(func() error { return h.store(l) }); err != nil {
		l.end(errReleased)
		set.withdraw()
		l.discard(ctx, 0)
	}
	return err
}

// store makes a lease the handle's. It fails after Close, which did not see the lease.
func (h *lockHandle) store(l *holder) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.open.Err() != nil {
		return shutError("Acquire")
	}
	h.mu.lease = l
	if h.mu.next != nil {
		close(h.mu.next)
		h.mu.next = nil
	}
	return nil
}

// nextGrant is closed when the handle has got another lease.
func (h *lockHandle) nextGrant() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.next == nil {
		h.mu.next = make(chan struct{})
	}
	return h.mu.next
}

// takeTurn waits while another call acquires. One that shall not wait is
// refused: the lock is about to be this handle's, or is another's.
func (h *lockHandle) takeTurn(ctx context.Context, wait bool) error {
	if chans.Signal(h.turn) {
		return nil
	}
	if !wait {
		return h.heldError("another Acquire of this handle is under way")
	}
	select {
	case h.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		if h.open.Err() != nil {
			return shutError("Acquire")
		}
		return endedError("Acquire", ctx)
	}
}

func (h *lockHandle) acquire(ctx context.Context, ttl time.Duration, wait bool) (_ *holder, err error) {
	if h.IsHeld() {
		return nil, h.heldError("this handle already holds the lock; call Renew to extend it, or Release first")
	}
	if outer := holderIn(ctx, h.lockID); outer != nil {
		explain := outer.watchNested(ctx, wait)
		defer func() { err = explain(err) }()
	}
	if old := h.won; old != nil && !old.isSettled() && ctx.Err() == nil {
		if old.isLeftOver(old.releaseOnce(ctx)) { // or the next grant would wait for what is left of it
			old.discard(ctx, holdPause)
		}
	}
	return h.request(ctx, ttl, wait)
}

// request asks the cluster. A wait starts over after a missed grant, and in an outage.
func (h *lockHandle) request(ctx context.Context, ttl time.Duration, wait bool) (*holder, error) {
	var warned time.Time
	for begun := h.Clock().Now(); ; {
		k := newPending(h.client, &AcquireRequest{LockID: h.lockID, ClientID: h.clientID, TTL: ttl, Wait: wait}, false)
		if wait {
			k.req.WaitTimeout = retry.MaxWait
		}
		l, err := k.acquire(ctx, byCluster)
		if err != nil {
			k.giveUp(ctx)
		}
		h.won = cmp.Or(k.won, h.won)
		if err == nil {
			l.eager, l.ofMock = !h.underWork, l.host == nil
			l.manual.Store(h.withinTTL)
		}
		mayWaitOn := k.report.Patient() && h.Clock().Now().Sub(begun) < retry.MaxWait
		isOutage := mayWaitOn && isUnserved(ctx, err) && !errors.Is(err, ErrLockLost)
		asksAgain := wait && (missedGrant(err) || isOutage)
		if !asksAgain || ctx.Err() != nil {
			return l, err
		}
		if isOutage {
			k.warnOfOutage(ctx, err, &warned)
		}
		if h.Clock().Sleep(ctx, holdPause); isOutage && ctx.Err() != nil {
			return nil, endedAfter(ctx, err)
		}
	}
}

func (h *lockHandle) last() *holder {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.lease
}

func (h *lockHandle) Release(ctx context.Context) error {
	l := h.last()
	switch {
	case h.open.Err() != nil && (l == nil || l.isSettled()):
		return shutError("Release")
	case l == nil:
		return notHeldError("Release")
	}
	return l.release(ctx)
}

func (h *lockHandle) Renew(ctx context.Context, newTTL time.Duration) error {
	const op = "Renew"
	l := h.last()
	switch {
	case newTTL <= 0:
		return badArgument(op, "ttl", newTTL, "must be positive")
	case h.open.Err() != nil:
		return shutError(op)
	case l == nil:
		return notHeldError(op)
	}
	l.renewing.Add(1)
	defer l.renewing.Add(-1)
	asked := l.clock.Mark()
	err := l.renew(ctx, newTTL)
	if err == nil && l.clock.SleptSince(asked) > 0 { // the lease has counted the sleep, and perhaps the answer too
		err = l.renew(ctx, newTTL)
	}
	switch {
	case errors.Is(err, errReleased):
		return NewClientError(op, err, pb.ErrorCode_LOCK_NOT_HELD, nil)
	case err == nil, errors.Is(err, ErrNotLockOwner), l.look() == nil:
		return err
	case !errors.Is(err, ErrLockLost): // the lease ended after the renewal, perhaps by a release
		return err
	case isRefusal(err): // it keeps the cluster's code and details
		return fmt.Errorf("%w: %w", ErrNotLockOwner, err)
	}
	return NewClientError(op, fmt.Errorf("%w: %w", ErrNotLockOwner, err), pb.ErrorCode_LOCK_NOT_HELD, nil)
}

func (h *lockHandle) IsHeld() bool {
	l := h.last()
	return l != nil && l.look() == nil
}

func (h *lockHandle) Lock() *Lock {
	l := h.last()
	if l == nil || l.look() != nil {
		return nil
	}
	return l.grant()
}

func (h *lockHandle) Close(ctx context.Context) error {
	h.mu.Lock()
	h.shut(errShut) // under the mutex: an Acquire either sees it, or has stored its lease
	l := h.mu.lease
	h.mu.Unlock()
	if l == nil {
		return nil
	}
	ctx, cancel := l.clock.WithTimeout(ctx, releaseLimit)
	defer cancel()
	if err := l.release(ctx); !isRefusal(err) || !l.isSettled() {
		return err
	}
	return nil // the grant is over
}

func shutError(op string) error {
	return NewClientError(op, errShut, pb.ErrorCode_UNAVAILABLE, nil)
}

func notHeldError(op string) error {
	return NewClientError(op, ErrNotLockOwner, pb.ErrorCode_LOCK_NOT_HELD, nil)
}

func (h *lockHandle) heldError(why heldByHandle) error {
	return NewClientError("Acquire", why, pb.ErrorCode_LOCK_HELD, map[string]string{"owner_id": h.clientID})
}

// heldByHandle is ErrLockHeld with another text, because that of ErrLockHeld blames another client.
type heldByHandle string

func (why heldByHandle) Error() string { return string(why) }
func (heldByHandle) Unwrap() error     { return ErrLockHeld }
