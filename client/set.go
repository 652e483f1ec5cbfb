package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/owned"
)

// And acquires additional locks in the same call. The call gets all of the locks or none.
//
//	err := client.Do(ctx, c, "account/17", transfer, client.And("account/42"))
//
// The locks are acquired one by one in name order, so two calls with And cannot deadlock. Nested
// calls of [Hold] can, so give those a [WithWait]. Duplicate names are ignored. Combining And with
// [Shared] or [Permits] causes [ErrInvalidArgument].
//
// WithWait limits the total wait, and the other options apply to each lock. After a timeout, Hold
// takes up to 500 ms more to release the locks that it has acquired. If one lock expires while Hold
// waits for the next, Hold starts over within the remaining time. Without WithWait, or after a
// forced release, it returns [ErrLockLost] instead.
//
// If any lock is lost later, the work's context is cancelled. The other locks stay held until they
// are released.
func And(lockIDs ...string) HoldOption {
	lockIDs = owned.Slice(lockIDs)
	return func(o *holdOptions) { o.and = append(o.and, lockIDs...) }
}

// holderSet has the leases of one hold, in the order in which they were granted.
type holderSet []*holder

// takeAll takes the locks of a hold and starts their renewals. After an error it has
// released those that it got, and returns their leases.
func (o *holdOptions) takeAll(ctx context.Context, c RaftLockClient, begun time.Time) (holderSet, error) {
	if len(o.and) > 0 {
		return o.takeSet(ctx, c, begun)
	}
	l, err := o.take(ctx, c, begun)
	if err != nil {
		return nil, err
	}
	return holderSet{l}, nil
}

func (o *holdOptions) takeSet(ctx context.Context, c RaftLockClient, begun time.Time) (holderSet, error) {
	names := append(slices.Clone(o.and), o.req.LockID)
	slices.Sort(names)
	wait, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var set holderSet
	var err error
	for _, name := range slices.Compact(names) {
		var l *holder
		set.guard(func() { l, err = o.about(name).take(set.around(wait), c, begun) })
		if err != nil {
			return set, o.giveUp(ctx, set, begun, err)
		}
		l.onEnd(stop) // without this lock, the next one is of no use
		set = append(set, l)
	}
	// The set uses the last token for all its locks. That is safe only if nobody else was
	// granted one of them before that token. This process cannot know: it may have been
	// paused without noticing. A renewal asks the cluster.
	renew := func(l *holder) error {
		return o.about(l.lockID).prepare(wait, c, begun, func(ctx context.Context) error { return l.renew(ctx, l.ttl()) })
	}
	set.guard(func() { err = set[:len(set)-1].each(renew) })
	if err = cmp.Or(err, set.loss()); err != nil { // after a sleep, no timer has told of an expiry yet
		return set, o.giveUp(ctx, set, begun, err)
	}
	return set, nil
}

// guard makes calls before a set is handed over. If a wrapper panics in them, guard gives the
// set up. Otherwise it would be renewed for ever, and nobody could release it.
func (s holderSet) guard(calls func()) {
	defer func() {
		for _, l := range s {
			l.end(errReleased)
		}
		s.withdraw()
	}()
	calls()
	s = nil
}

// about returns the same options for another lock.
func (o *holdOptions) about(lockID string) *holdOptions {
	other := *o
	other.req.LockID = lockID
	return &other
}

// releaseGrace is how long a wait that has timed out goes on, to see its other locks released.
const releaseGrace = 500 * time.Millisecond

// giveUp releases a set that is not complete, and returns why it is not.
func (o *holdOptions) giveUp(ctx context.Context, set holderSet, begun time.Time, err error) error {
	if len(set) == 0 {
		return err
	}
	answered := errors.Is(err, ErrLockHeld) // the cluster has ended the wait, or has just named the holder
	late := !errors.Is(err, context.Canceled) && (isTransient(err) || errors.Is(err, ErrTimeout))
	// At the end of WithWait, an expiry changes nothing: no time is left to start over.
	isOver := answered && o.req.WaitTimeout != 0 && !errors.Is(err, context.Canceled)
	for _, l := range set {
		if loss := l.loss(); loss != nil && (!isOver || !hasExpired(loss)) {
			late = late || errors.Is(loss, errExpired)
			err = o.about(l.lockID).explain(ctx, loss, 0)
		}
		l.end(errReleased)
	}
	// The caller may close its client next. But it does not wait for a cluster that does not answer.
	switch {
	case !late:
		o.releaseInTime(ctx, set, begun)
	case answered:
		set[0].clock.Sleep(set.startRelease(ctx), releaseGrace)
	default:
		set.startRelease(ctx)
	}
	return err
}

// releaseInTime releases locks under which no work has run. With WithWait it returns at most
// releaseGrace after that time.
func (o *holdOptions) releaseInTime(ctx context.Context, set holderSet, begun time.Time) {
	releasing := set.startRelease(ctx)
	if own, within := set[0].clock, o.req.WaitTimeout; within != 0 {
		own.Sleep(releasing, within-own.Now().Sub(begun)+releaseGrace)
		return
	}
	<-releasing.Done()
}

// startRelease releases in the background. The context that it returns ends with that.
func (s holderSet) startRelease(ctx context.Context) context.Context {
	releasing, done := context.WithCancel(context.Background())
	go func() {
		defer done()
		_ = afterWork(ctx, s[0].client, s.release) // it goes on after a failure
	}()
	return releasing
}

// of returns the lease of a lock of the set.
func (s holderSet) of(lockID string) *holder {
	return s[slices.IndexFunc(s, func(l *holder) bool { return l.lockID == lockID })]
}

// token is the greatest token of the set: tokens grow over all locks.
func (s holderSet) token() int64 { return s[len(s)-1].version }

// look ends the leases whose time is over.
func (s holderSet) look() {
	for _, l := range s {
		_ = l.look() // those who asked for it with onEnd are told why
	}
}

// loss returns how a lock of the set was lost, nil if none was.
func (s holderSet) loss() error {
	for _, l := range s {
		if loss := l.loss(); loss != nil {
			return loss
		}
	}
	return nil
}

func (s holderSet) release(ctx context.Context) error {
	if len(s) == 1 {
		return s[0].release(ctx)
	}
	return s.each(func(l *holder) error { return l.release(ctx) })
}

// each makes one call for each lease, all at the same time. It returns the first error.
func (s holderSet) each(call func(*holder) error) error {
	if len(s) == 1 {
		return call(s[0])
	}
	errs := make([]error, len(s))
	var calls sync.WaitGroup
	for i, l := range s {
		calls.Go(func() { errs[i] = call(l) })
	}
	calls.Wait()
	return cmp.Or(errs...)
}

// onEnd has end called when any lock of the set ends.
func (s holderSet) onEnd(end context.CancelCauseFunc) {
	for _, l := range s {
		l.onEnd(end)
	}
}

// limit ends all leases after d, unless that is 0.
func (s holderSet) limit(d time.Duration) {
	if d == 0 {
		return
	}
	for _, l := range s {
		alarm := l.clock.Agenda().Alarm(func() { l.end(fmt.Errorf("%w: %w, %v", ErrLockLost, ErrMaxHold, d)) })
		alarm.Set(d)
		l.onEnd(func(error) { alarm.Stop() })
	}
}
