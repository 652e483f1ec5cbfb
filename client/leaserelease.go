package client

import (
	"context"
	"errors"
	"strconv"

	"github.com/raftlock/raftlock/pb"
)

// How a holder gives a lease back. If that fails, the lease is discarded: see leasediscard.go.

// release ends the lease and gives the grant back; it can be repeated until it
// is settled. When ctx is done already, it takes a time of its own.
//
// After a failure, the lease is discarded. Handles are older than that, and their users' mocks
// expect no further call. So a handle discards only if its client is real: one of ours has
// made the grant, or the error is a ClientError.
func (l *lease) release(ctx context.Context) (err error) {
	l.end(errReleased) // first: ctx may be that of the work, and end with the lease
	if ctx.Err() != nil {
		err = afterWork(ctx, l.clock, l.releaseOnce)
	} else {
		err = l.releaseOnce(ctx)
	}
	if _, fromClient := errors.AsType[*ClientError](err); l.isLeftOver(err) && (fromClient || !l.ofMock) {
		l.discard(ctx, holdPause)
	}
	return err
}

// releaseOnce makes one call for a lease that has ended, unless the release is settled.
func (l *lease) releaseOnce(ctx context.Context) error {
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

// tryRelease is releaseOnce without the wait for another release.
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
		l.discards.stop()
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

// isLeftOver reports whether a release has failed with err, and another may succeed.
func (l *lease) isLeftOver(err error) bool {
	return !l.settled.Load() && !wouldRepeat(err) && !isRefusal(err)
}
