package client

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/pb"
)

// How a lease is given back: by its holder, and in the background if that fails.

// release ends the lease and gives the grant back; it can be repeated until it
// is settled. When ctx is done already, it takes a time of its own.
func (l *lease) release(ctx context.Context) error {
	l.end(errReleased) // first: ctx may be that of the work, and end with the lease
	if ctx.Err() != nil {
		return afterWork(ctx, l.clock, l.releaseWithin)
	}
	return l.releaseWithin(ctx)
}

// releaseWithin is release for a caller who must return when ctx ends. After a failure, the
// lease is discarded. Handles are older than that, and their users' mocks expect no further call.
// So a handle discards only after a ClientError, which is what real clients return.
func (l *lease) releaseWithin(ctx context.Context) error {
	err := l.releaseOnce(ctx)
	if _, fromClient := errors.AsType[*ClientError](err); l.isLeftOver(err) && (fromClient || !l.ofHandle) {
		l.discard(ctx, holdPause)
	}
	return err
}

// releaseOnce makes one call, unless the release is settled.
func (l *lease) releaseOnce(ctx context.Context) error {
	l.end(errReleased)
	if ctx.Err() != nil {
		return endedError("Release", ctx)
	}
	select {
	case l.releasing <- struct{}{}:
		defer func() { <-l.releasing }()
	case <-ctx.Done():
		return endedError("Release", ctx)
	}
	return l.tryRelease(ctx)
}

// tryRelease is releaseOnce for a lease that has ended. It waits for no other release.
func (l *lease) tryRelease(ctx context.Context) error {
	if l.settled.Load() {
		return l.outcome
	}
	l.risks.Add(1)
	err := l.askToRelease(ctx)
	switch {
	case err == nil:
	case !isRefusal(err):
		if detailsOf(err)[detailOutcome] == outcomeNotProposed {
			l.risks.Add(-1)
		}
		return err
	case detailsOf(err)["version"] == strconv.FormatInt(l.version, 10): // the grant stands: the caller has another identity
		l.risks.Add(-1)
		return err
	case l.risks.Load() > 1:
		err = nil // another release came through, or the grant ended by itself
	}
	l.settle.Do(func() {
		l.outcome = err
		l.settled.Store(true)
		if cancel := l.discarded.Load(); cancel != nil {
			(*cancel)()
		}
	})
	return l.outcome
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

// discard releases the grant of a lease that has ended, in the background. It begins after d.
// Every release that this package repeats by itself is repeated here.
//
// TTLs are paused during an outage, so the grant would outlast any. Then the next holder would
// wait for it, which may be this process. So discard goes on until the release is settled.
// It gives up when it is denied, when the client is closed, or after discardLimit.
//
// It uses only the values of caller: the credentials of the Acquire may have expired. One discard
// runs at a time. If that gives up, the newest of the others takes over, with its own credentials.
func (l *lease) discard(caller context.Context, d time.Duration) {
	l.spare.Store(&caller) // first: the one under way may be giving up
	ctx, cancel := context.WithCancel(context.WithoutCancel(caller))
	if !l.discarded.CompareAndSwap(nil, &cancel) {
		cancel()
		return
	}
	l.spare.CompareAndSwap(&caller, nil)
	begun, failures := l.clock.Now().Add(d), 0
	var patient atomic.Bool // a call without releaseLimit is under way
	var release func()
	release = func() {
		call, stop := l.clock.WithTimeout(ctx, releaseLimit)
		defer stop()
		asked := l.clock.Now()
		err := l.tryRelease(call)
		if l.isLeftOver(err) && l.clock.Now().Sub(begun) < discardLimit {
			slow := l.clock.Now().Sub(asked) >= releaseLimit/2 // the first member gets that part
			if slow && patient.CompareAndSwap(false, true) {
				l.clock.AfterFunc(holdPause, func() { // every call may take too long, as behind a slow proxy
					defer patient.Store(false)
					_ = l.tryRelease(ctx) // the others go on, and find the outcome in the lease
				})
			}
			failures++
			l.clock.AfterFunc(pauseAfter(min(failures-1, 3)), release) // under a second
			return
		}
		cancel()
		l.discarded.Store(nil)
		if spare := l.spare.Swap(nil); spare != nil {
			l.discard(*spare, 0)
		}
	}
	l.clock.AfterFunc(d, release)
}

// discardAt plans a discard. A release that fails before then begins its own.
func (l *lease) discardAt(end time.Time) {
	l.clock.AfterFunc(end.Sub(l.clock.Now()), func() {
		if l.spare.Load() == nil { // a spare has newer credentials
			l.discard(l.caller, 0)
		}
	})
}

// isLeftOver reports whether a release has failed with err, and another may succeed.
func (l *lease) isLeftOver(err error) bool {
	return !l.settled.Load() && !wouldRepeat(err) && !isRefusal(err)
}
