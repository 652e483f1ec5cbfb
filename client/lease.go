package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/pb"
)

const (
	// defaultTTL is what Hold asks for, and what a grant without a word about
	// its end is taken to last.
	defaultTTL = 30 * time.Second
	// longestWait is how long an acquire stands in the queue that shall wait
	// for as long as its context.
	longestWait = 24 * time.Hour
	// releaseLimit bounds a release that no caller's context bounds.
	releaseLimit = 5 * time.Second
	// answerTime is the least time between a renewal at its interval and the local end.
	answerTime = 50 * time.Millisecond
)

var (
	errExpired  = fmt.Errorf("%w: its time was over before it was renewed", ErrLockLost)
	errReleased = fmt.Errorf("%w: it has released the lock", ErrNotLockOwner)
	errNoEnd    = fmt.Errorf("%w: the answer does not tell the new end: %w", ErrUnavailable, ErrOutcomeUnknown)
)

// lease is one grant in the hands of this process, under everything here that
// holds a lock. It ends once, by release, by a refusal, or at its local end, and
// never comes back.
//
// The local end lies before the end in the table, network or not: what the
// cluster said was left, counted from before it was asked, less 1 % for clocks
// that run at different rates, and at least 50 ms for the time that it takes to
// stop. A renewal moves it to later, never to sooner.
type lease struct {
	client   RaftLockClient
	clock    clock.Clock
	lockID   string
	clientID string
	version  int64

	claim *claim        // that won the grant, until it is handed over
	took  time.Duration // by the call that told the first end

	// eager says that what a late renewal may have won is released at the known end
	// of the grant: no work has to be waited for. Until then, the holder has time to stop.
	eager bool

	ofMock bool // a handle has got it, and no client of ours has seen the request

	caller  context.Context                 // has the values of the Acquire, which may be credentials; never ends
	renewer atomic.Pointer[context.Context] // likewise for the last renewal; nil unless eager
	life    context.Context                 // ends with the lease; the cause says why

	// releasing has one slot: a caller who puts a token in may release. discard needs none:
	// it may wait for a lost answer, and must not hold up a caller meanwhile.
	releasing chan struct{}
	risks     atomic.Int64 // the releases that are under way, or may have been applied
	settle    sync.Once
	outcome   error // of the release that settled it
	settled   atomic.Bool
	discards  discards

	patient patientRenewals // of keep

	mu struct {
		sync.Mutex
		lock    *Lock      // as last granted
		from    clock.Mark // the local end is left after it
		left    time.Duration
		alarm   *clock.Entry // never runs after the local end; may run before
		renewal *clock.Entry // nil unless keep was called
		over    error        // why it is not held any more
		failure error        // of the last renewal; nil if it succeeded
		unheard bool         // if eager: a renewal had an unknown outcome
		cancels []context.CancelCauseFunc

		slept chan struct{} // one slot, never closed; nil unless sleeps was called
	}
}

// begin starts the life of a lease that was granted, and reports whether it has
// any.
func (l *lease) begin(o *offer) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	life, cancel := context.WithCancelCause(l.caller)
	l.life, l.mu.cancels, l.mu.over = life, []context.CancelCauseFunc{cancel}, nil
	left := o.lock.ExpiresAt.Sub(o.from.Time())
	l.took = l.clock.Since(o.from)
	l.mu.lock, l.mu.from, l.mu.left = o.lock, o.from, left-margin(min(left, o.span))
	l.mu.alarm = l.clock.Agenda().Alarm(l.expire)
	l.mu.alarm.Set(l.leftLocked())
	return l.lookLocked() == nil
}

// margin is by how much a holder stops before the end of its grant. Of a short grant
// it takes half, but never so little that an unnoticed sleep could use it up.
func margin(remaining time.Duration) time.Duration {
	most := min(remaining, max(remaining/2, clock.SleepNoise))
	return max(0, min(max(remaining/100, 50*time.Millisecond), most))
}

// completed is a copy of a grant, with an end if its client did not tell one.
func completed(lock *Lock, from clock.Mark, ttl time.Duration) *Lock {
	own := *lock
	own.Metadata = maps.Clone(lock.Metadata)
	if own.ExpiresAt.IsZero() {
		if ttl <= 0 {
			ttl = defaultTTL
		}
		own.ExpiresAt = from.Time().Add(ttl)
	}
	return &own
}

// onEnd has cancel called with the cause when the lease ends, before anybody can
// see that it has.
func (l *lease) onEnd(cancel context.CancelCauseFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.over != nil {
		cancel(l.mu.over)
		return
	}
	l.mu.cancels = append(l.mu.cancels, cancel)
}

// look returns why the lease is over, nil while it is held. It reads the clock.
func (l *lease) look() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lookLocked()
}

func (l *lease) lookLocked() error {
	if l.mu.over == nil && l.leftLocked() <= 0 {
		l.endLocked(expiredAfter(l.mu.failure))
	}
	return l.mu.over
}

// expiredAfter adds the last renewal's failure to errExpired. It adds only the text:
// errors.Is must not take a lost lock for a failure that may pass.
func expiredAfter(failure error) error {
	if failure == nil {
		return errExpired
	}
	return fmt.Errorf("%w; the last renewal failed: %v", errExpired, failure)
}

func (l *lease) leftLocked() time.Duration {
	l.countSleepLocked()
	return l.mu.left - l.clock.Now().Sub(l.mu.from.Time())
}

// countSleepLocked corrects the timers and the grant's end after the machine has slept. They
// go by the monotonic clock, which stood still.
func (l *lease) countSleepLocked() {
	from, slept := l.clock.CountSleep(l.mu.from)
	if slept == 0 {
		return
	}
	l.mu.from = from
	l.mu.lock.ExpiresAt = l.mu.lock.ExpiresAt.Add(-slept)
	l.mu.alarm.Hasten(slept)
	if l.mu.renewal != nil {
		l.mu.renewal.Hasten(slept)
	}
	select {
	case l.mu.slept <- struct{}{}:
	default:
	}
}

// sleeps gets a token when a look finds that the machine has slept. It is for a renewer
// that has a timer of its own.
func (l *lease) sleeps() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.slept == nil {
		l.mu.slept = make(chan struct{}, 1)
	}
	return l.mu.slept
}

// left is how long the lease lasts unless it is renewed.
func (l *lease) left() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leftLocked()
}

// loss is the look of those who care only whether the lease was lost; a release
// is none.
func (l *lease) loss() error {
	if over := l.look(); errors.Is(over, ErrLockLost) {
		return over
	}
	return nil
}

// grant is a copy of the grant as it was last heard of.
func (l *lease) grant() *Lock {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.countSleepLocked()
	own := *l.mu.lock
	own.Metadata = maps.Clone(own.Metadata)
	return &own
}

// expire ends a lease whose time is over, and sets the alarm of any other.
func (l *lease) expire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lookLocked() == nil {
		l.mu.alarm.Set(l.leftLocked())
	}
}

// end ends the lease, if it is not over yet.
func (l *lease) end(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lookLocked() == nil {
		l.endLocked(cause)
	}
}

// endLocked cancels under the mutex, so that no context outlives for a moment
// what look says. Contexts call nobody back when they are cancelled.
func (l *lease) endLocked(cause error) {
	l.mu.over = cause
	l.mu.alarm.Stop()
	if l.mu.renewal != nil {
		l.mu.renewal.Stop()
	}
	for _, cancel := range l.mu.cancels {
		cancel(cause)
	}
	l.mu.cancels = nil
	if l.mu.unheard && errors.Is(cause, errExpired) {
		l.discardAt(l.mu.lock.ExpiresAt)
	}
	if counter, ok := l.client.(metrics.LossCounter); ok && errors.Is(cause, ErrLockLost) {
		counter.CountLostLock()
	}
}

// isRefusal reports whether a Renew or Release was refused because the grant
// that it named is over.
func isRefusal(err error) bool {
	return errors.Is(err, ErrNotLockOwner) || errors.Is(err, ErrVersionMismatch) || errors.Is(err, ErrLockNotFound)
}

// endedError is the error of a call that did nothing because ctx ended.
func endedError(op string, ctx context.Context) *ClientError {
	why, code := ErrUnavailable, pb.ErrorCode_UNAVAILABLE
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		why, code = ErrTimeout, pb.ErrorCode_TIMEOUT
	}
	return NewClientError(op, fmt.Errorf("%w: %w", why, ctx.Err()), code, nil)
}

// badArgument is the error of an argument that nothing was sent with.
func badArgument(op, field string, value any, message string) error {
	why, code := ErrInvalidArgument, pb.ErrorCode_INVALID_ARGUMENT
	if field == "ttl" {
		why, code = ErrInvalidTTL, pb.ErrorCode_INVALID_TTL
	}
	fault := NewValidationError(field, value, message)
	return NewClientError(op, fmt.Errorf("%w: %w", why, fault), code, map[string]string{"field": field, "outcome": "not_proposed"})
}
