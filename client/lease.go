package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/clock"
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
	// One clock loses less than a driftShare-th of the time on another.
	driftShare = 500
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

	// eager says that what a late renewal may have won is released at the known end
	// of the grant: no work has to be waited for.
	eager bool

	caller context.Context // has the values of the Acquire, which may be credentials; never ends
	life   context.Context // ends with the lease; the cause says why

	// releasing has one slot: who puts a token in may release, and owns unsure
	// and outcome.
	releasing chan struct{}
	unsure    bool  // an earlier release may have been applied
	outcome   error // of the release that settled it
	settled   atomic.Bool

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
		unheard bool         // eager, and a renewal has ended with an unknown outcome
		cancels []context.CancelCauseFunc

		slept chan struct{} // one slot, never closed; nil unless sleeps was called
	}
}

// acquire makes the call, under an identity of its own if it has no RequestID, and
// returns the lease. A
// grant that comes although ctx has ended, or together with an error, is given
// back behind the caller's back: clients withdraw such calls themselves, but
// not every implementation of the interface is ours. Then want has no RequestID any
// more: a repeat with the same one could be answered with the grant that is about to end.
func acquire(ctx context.Context, c RaftLockClient, want *AcquireRequest) (*lease, error) {
	want.RequestID = cmp.Or(want.RequestID, rand.Text())
	asLongAsCtx := want.Wait && want.WaitTimeout == 0
	if asLongAsCtx {
		want.WaitTimeout = longestWait
	}
	l := &lease{
		client: c, clock: clock.Of(c).Shared(), lockID: want.LockID, clientID: want.ClientID,
		caller: context.WithoutCancel(ctx), releasing: make(chan struct{}, 1),
	}
	l.mu.over = errReleased // until it begins
	from := l.clock.Mark()
	res, err := acquireInTime(ctx, c, want)
	if longest, ok := longestAllowed(err); ok && asLongAsCtx {
		want.WaitTimeout = longest
		res, err = c.Acquire(ctx, want)
	}
	granted := res != nil && res.Acquired && res.Lock != nil
	if !granted {
		return nil, refusalOr(err, res)
	}
	l.version = res.Lock.Version
	if err == nil && ctx.Err() != nil {
		err = endedError("Acquire", ctx)
	}
	lock, delivered := res.Lock, err == nil
	if err == nil && l.clock.SleptSince(from) > 0 {
		lock, from, err = l.confirm(ctx, lock, want.TTL)
	} else if err == nil {
		lock, from, err = l.refresh(ctx, lock, from, want.TTL)
	}
	if delivered && wasEndedBy(ctx, err) {
		withdraw(ctx, c, want) // Close waits for a withdrawal, but not for the release below
	}
	if err == nil && !l.begin(lock, from, want.TTL) {
		err = NewClientError("Acquire", errExpired, pb.ErrorCode_TIMEOUT, nil)
	}
	if err != nil {
		l.releaseBehind()
		want.RequestID = ""
		return nil, err
	}
	return l, nil
}

// acquireOnce is acquire for who does not repeat the call: what it may have won is
// withdrawn if nobody knows how it ended.
func acquireOnce(ctx context.Context, c RaftLockClient, want *AcquireRequest) (*lease, error) {
	l, err := acquire(ctx, c, want)
	if errors.Is(err, ErrOutcomeUnknown) && !wasEndedBy(ctx, err) {
		withdraw(ctx, c, want)
	}
	return l, err
}

// wasEndedBy reports whether ctx ended the call that failed with err. The client withdraws
// such a call itself. ctx alone cannot tell: it may have ended just after the call.
func wasEndedBy(ctx context.Context, err error) bool {
	return ctx.Err() != nil && errors.Is(err, ctx.Err())
}

// withdraw withdraws what calls of unknown outcome may have won: a repeat whose context
// has ended does that, behind its caller's back, and nothing else.
func withdraw(ctx context.Context, c RaftLockClient, want *AcquireRequest) {
	if want.RequestID == "" {
		return // the grant is being given back
	}
	ended, end := context.WithCancel(ctx)
	end()
	want.Attempt = 2 // or more: what matters is that there was another
	_, _ = acquire(ended, c, want)
}

// confirm renews a grant before its lease begins: the machine has slept during
// the call, perhaps in the queue and perhaps under the grant, and nobody here can
// tell what is left of it.
func (l *lease) confirm(ctx context.Context, lock *Lock, ttl time.Duration) (*Lock, clock.Mark, error) {
	from := l.clock.Mark()
	if ttl <= 0 { // only the cluster knows its default, and a renewal must name a TTL
		read, err := l.readEnd(ctx, *lock)
		return read, from, err
	}
	renewed, err := l.askToRenew(ctx, ttl)
	if isRefusal(err) {
		err = fmt.Errorf("%w: %w", ErrLockLost, err)
	}
	if renewed == nil { // its end, as it was heard of, does not count the sleep
		own := *lock
		own.ExpiresAt = time.Time{}
		renewed = &own
	}
	return renewed, from, err
}

// refresh renews a grant that seems to be over, or nearly. Its end may count from long before
// the grant: a try has waited for a leader, or the end could not be read after a wait. An
// overloaded member refuses that read, but takes renewals. It fails only with the loss of the
// grant, or the end of ctx or the client.
//
// A first renewal in the background gets a third of what is left. A write may take an eighth
// of the TTL. So a grant with less than three eighths is nearly over.
//
// The end of a grant for the default TTL is read again if the call took so long that begin
// would widen the margin. Most likely that time was a wait, which takes nothing from the grant.
func (l *lease) refresh(ctx context.Context, lock *Lock, from clock.Mark, ttl time.Duration) (*Lock, clock.Mark, error) {
	remaining := lock.ExpiresAt.Sub(l.clock.Now())
	stale := ttl <= 0 && l.clock.Since(from)/driftShare > margin(remaining)
	if lock.ExpiresAt.IsZero() || !stale && remaining > margin(ttl)+ttl/8*3 {
		return lock, from, nil
	}
	renewed, at, err := l.confirm(ctx, lock, ttl)
	if err != nil && !errors.Is(err, ErrLockLost) && !errors.Is(err, ErrClientClosed) && !wasEndedBy(ctx, err) {
		return lock, from, nil
	}
	return renewed, at, err
}

// readEnd returns the grant with the end that the cluster tells now.
func (l *lease) readEnd(ctx context.Context, lock Lock) (*Lock, error) {
	info, err := l.client.GetLockInfo(ctx, &GetLockInfoRequest{LockID: l.lockID, Version: l.version})
	if err != nil && !isRefusal(err) {
		return nil, err
	}
	if info == nil || info.OwnerID == "" || info.Version != l.version {
		return nil, errExpired
	}
	lock.ExpiresAt = info.ExpiresAt
	return &lock, nil
}

// askToRenew makes the call. An answer that neither renews nor says why breaks
// the client's contract, and is an error.
func (l *lease) askToRenew(ctx context.Context, ttl time.Duration) (*Lock, error) {
	res, err := l.client.Renew(ctx, &RenewRequest{LockID: l.lockID, ClientID: l.clientID, Version: l.version, NewTTL: ttl})
	switch {
	case err != nil:
		return nil, err
	case res == nil || !res.Renewed && res.Error == nil:
		return nil, NewClientError("Renew", ErrUnavailable, pb.ErrorCode_ERROR_CODE_UNSPECIFIED, nil)
	case !res.Renewed:
		return nil, NewClientError("Renew", ErrorFromCode(res.Error.Code), res.Error.Code, res.Error.Details)
	}
	return res.Lock, nil
}

// begin starts the life of a lease that was granted, and reports whether it has
// any.
func (l *lease) begin(lock *Lock, from clock.Mark, ttl time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	life, cancel := context.WithCancelCause(l.caller)
	l.life, l.mu.cancels, l.mu.over = life, []context.CancelCauseFunc{cancel}, nil
	lock = completed(lock, from, ttl)
	left := lock.ExpiresAt.Sub(from.Time())
	early := margin(min(left, ttl))
	if ttl <= 0 { // the time since from may have been a wait, or a stop under the grant
		took := l.clock.Since(from)
		early = max(margin(left-took), took/driftShare)
	}
	l.mu.lock, l.mu.from, l.mu.left = lock, from, left-early
	l.mu.alarm = l.clock.Agenda().Alarm(l.expire)
	l.mu.alarm.Set(l.leftLocked())
	return l.lookLocked() == nil
}

// margin is by how much a holder stops before the end of its grant.
func margin(remaining time.Duration) time.Duration {
	return max(0, min(max(remaining/100, 50*time.Millisecond), remaining/2))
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
		l.releaseAt(l.mu.lock.ExpiresAt)
	}
	if counter, ok := l.client.(metrics.LossCounter); ok && errors.Is(cause, ErrLockLost) {
		counter.CountLostLock()
	}
}

// renew lets the grant last for ttl from now. It returns at the lease's end, too.
// A refusal is the end, and so is a client that was closed: nothing can be
// renewed through it any more. Of anything else that fails the outcome is not
// known, and the lease goes on to its local end.
func (l *lease) renew(ctx context.Context, ttl time.Duration) error {
	if over := l.look(); over != nil {
		return over
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.life, func() { cancel(context.Cause(l.life)) })()
	from := l.clock.Mark()
	lock, err := l.askToRenew(ctx, ttl)
	if l.eager && l.hasEnded(lock) { // a member that has lost its leader cannot tell the new end
		err = NewClientError("Renew", errNoEnd, pb.ErrorCode_UNAVAILABLE, map[string]string{detailOutcome: outcomeUnknown})
	}
	l.mu.Lock()
	if !errors.Is(err, context.Canceled) { // that would not explain a loss
		l.mu.failure = err
	}
	l.mu.unheard = l.mu.unheard || l.eager && errors.Is(err, ErrOutcomeUnknown)
	l.mu.Unlock()
	if err == nil {
		err = l.raise(lock, from, ttl)
	} else if isRefusal(err) || errors.Is(err, ErrClientClosed) {
		l.end(fmt.Errorf("%w: %w", ErrLockLost, err))
	}
	over := l.look()
	if l.eager && errors.Is(over, errExpired) {
		l.releaseAt(l.grant().ExpiresAt) // the renewal may have come through
	}
	switch {
	case over == nil:
		return err
	case err == nil || errors.Is(over, err):
		return over
	}
	return fmt.Errorf("%w: %w", over, err)
}

// hasEnded reports whether an answer tells an end that has passed.
func (l *lease) hasEnded(lock *Lock) bool {
	return lock != nil && !lock.ExpiresAt.IsZero() && !lock.ExpiresAt.After(l.clock.Now())
}

// raise takes in what a renewal was granted. An end that is later already stays.
// Of a lease that is over it returns why.
func (l *lease) raise(lock *Lock, from clock.Mark, ttl time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if over := l.lookLocked(); over != nil {
		return over
	}
	if lock == nil {
		same := *l.mu.lock
		same.ExpiresAt = time.Time{}
		lock = &same
	}
	lock = completed(lock, from, ttl)
	left := lock.ExpiresAt.Sub(from.Time())
	left -= margin(left)
	if left-l.clock.Since(from) > l.leftLocked() {
		l.mu.lock, l.mu.from, l.mu.left = lock, from, left
		l.mu.alarm.Set(l.leftLocked())
	}
	return nil
}

// keep has the lease renewed every third of ttl, until it ends. What fails is tried
// again soon; no attempt takes so long that there is no time for another one. Between
// renewals, the lease has no goroutine and no timer of its own.
func (l *lease) keep(ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.over != nil {
		return
	}
	interval := renewalDue(l.leftLocked(), ttl/3, ttl)
	l.mu.renewal = l.clock.Agenda().Job(func() {
		l.expire() // if the machine has slept, the alarm is late by that much
		begun := l.clock.Now()
		ctx, cancel := l.clock.WithTimeout(l.life, attemptLimit(l.left(), interval, ttl))
		renew := func(ctx context.Context) error { return l.renew(ctx, ttl) }
		err := renew(l.patient.during(ctx, l.life, renew))
		cancel()
		l.mu.Lock()
		defer l.mu.Unlock()
		switch {
		case l.mu.over != nil:
		case err != nil: // an attempt that timed out has paused enough
			l.mu.renewal.Set(retryPause(interval) - l.clock.Now().Sub(begun))
		default:
			l.patient.end()
			interval = renewalDue(l.leftLocked(), ttl/3, ttl)
			l.mu.renewal.Set(interval)
		}
	})
	l.mu.renewal.Set(interval)
}

// renewalDue is when to renew a grant: after the interval, or after a third of what
// is left, if that is less than was asked for by more than a margin and a swift
// answer explain. Its answer may have been a long time on its way, or it was
// granted for less. The same goes for an interval that leaves no time for the answer.
func renewalDue(left, interval, ttl time.Duration) time.Duration {
	if left+margin(ttl) < ttl-ttl/10 || left-interval < answerTime {
		return max(0, min(interval, left/3))
	}
	return interval
}

// attemptLimit bounds one renewal: half of what is left, so that another can
// follow over another connection, and not so little that none can succeed. A grant
// with little left has a short interval, but its write takes as long as any other.
// It is never more than what is left: the client divides it among the members.
func attemptLimit(left, interval, ttl time.Duration) time.Duration {
	return min(left, max(left/2, interval/4, ttl/12))
}

// retryPause is how long to wait after a renewal that failed.
func retryPause(interval time.Duration) time.Duration {
	return max(time.Millisecond, min(interval/4, time.Second))
}

// release ends the lease and gives the grant back; it can be repeated until it
// is settled. When ctx is done already, it takes a time of its own.
func (l *lease) release(ctx context.Context) error {
	l.end(errReleased)
	if ctx.Err() != nil {
		own, cancel := l.clock.WithTimeout(context.WithoutCancel(ctx), releaseLimit)
		defer cancel()
		ctx = own
	}
	select {
	case l.releasing <- struct{}{}:
		defer func() { <-l.releasing }()
	case <-ctx.Done():
		return endedError("Release", ctx)
	}
	if l.settled.Load() {
		return l.outcome
	}
	err := l.askToRelease(ctx)
	switch {
	case err == nil:
	case !isRefusal(err):
		l.unsure = true
		return err
	case l.unsure:
		err = nil // the release before this one came through, or the grant ended by itself
	}
	l.outcome = err
	l.settled.Store(true)
	return err
}

// askToRelease makes the call. An answer that neither releases nor says why breaks
// the client's contract, and is an error.
func (l *lease) askToRelease(ctx context.Context) error {
	res, err := l.client.Release(ctx, &ReleaseRequest{LockID: l.lockID, ClientID: l.clientID, Version: l.version})
	switch {
	case err != nil:
		return err
	case res == nil || !res.Released && res.Error == nil:
		return NewClientError("Release", ErrUnavailable, pb.ErrorCode_ERROR_CODE_UNSPECIFIED, nil)
	case !res.Released:
		return NewClientError("Release", ErrorFromCode(res.Error.Code), res.Error.Code, res.Error.Details)
	}
	return nil
}

// releaseBehind releases behind the caller's back, for a while.
func (l *lease) releaseBehind() {
	go func() {
		ctx, cancel := l.clock.WithTimeout(l.caller, releaseLimit)
		defer cancel()
		_ = l.release(ctx) // nobody is there to be told; the grant lapses
	}()
}

// releaseAt releases at the known end of the grant. Until then, the holder has time to stop.
func (l *lease) releaseAt(end time.Time) {
	l.clock.AfterFunc(end.Sub(l.clock.Now()), l.releaseBehind)
}

// isRefusal reports whether a Renew or Release was refused because the grant
// that it named is over.
func isRefusal(err error) bool {
	return errors.Is(err, ErrNotLockOwner) || errors.Is(err, ErrVersionMismatch) || errors.Is(err, ErrLockNotFound)
}

// refusalOr is the error of an Acquire that was not granted. A client that has
// none to tell breaks its contract, and gets one.
func refusalOr(err error, res *AcquireResult) error {
	switch {
	case err != nil:
		return err
	case res != nil && res.Error != nil:
		return NewClientError("Acquire", ErrorFromCode(res.Error.Code), res.Error.Code, res.Error.Details)
	case res != nil && res.Acquired: // without the token it is of no use
		return NewClientError("Acquire", fmt.Errorf("%w: the answer has no lock: %w", ErrUnavailable, ErrOutcomeUnknown), pb.ErrorCode_UNAVAILABLE, nil)
	}
	return NewClientError("Acquire", ErrLockHeld, pb.ErrorCode_LOCK_HELD, nil)
}

// longestAllowed is the longest wait that a cluster allows which refused one for
// being longer.
func longestAllowed(err error) (time.Duration, bool) {
	e, ok := errors.AsType[*ClientError](err)
	if !ok || e.Code != pb.ErrorCode_INVALID_ARGUMENT || e.Details["field"] != "wait_timeout" {
		return 0, false
	}
	longest, parseErr := time.ParseDuration(e.Details["max"])
	return longest, parseErr == nil && longest > 0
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
