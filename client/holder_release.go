package client

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/earlyrelease"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/lease"
)

// How a holder gives a lease back. If that fails, the lease is discarded: see holder_discard.go.

// release ends the lease and gives the grant back; it can be repeated until it
// is settled. When ctx is done already, it takes a time of its own.
//
// After a failure, the lease is discarded. Handles are older than that, and their users' mocks
// expect no further call. So a handle discards only if its client is real: one of ours has
// made the grant, or the error is a ClientError.
func (l *holder) release(ctx context.Context) error { return holderSet{l}.release(ctx) }

// releaseWithin is release for a lease that has ended. If ctx is done, it only discards the lease.
func (l *holder) releaseWithin(ctx context.Context) error {
	err := l.releaseOnce(ctx)
	if _, fromClient := errors.AsType[*ClientError](err); l.isLeftOver(err) && (fromClient || !l.ofMock) {
		l.discard(ctx, holdPause)
	}
	return err
}

// releases is nil unless a client of ours has made the grant. l may be nil.
func (l *holder) releases() *callctx.Releases {
	if l == nil || l.host == nil {
		return nil
	}
	return l.host.Releases()
}

// releaseOnce makes one call for a lease that has ended, unless the release is settled. Callers take
// turns. A discard does not: it may wait for a lost answer, and must not hold up a caller meanwhile.
func (l *holder) releaseOnce(ctx context.Context) error {
	for ctx.Err() == nil {
		other := l.takeTurn()
		if other == nil {
			defer l.endTurn()
			return l.tryRelease(ctx)
		}
		select {
		case <-other:
		case <-ctx.Done():
		}
	}
	return endedError("Release", ctx)
}

// takeTurn returns nil, or what is closed at the end of another caller's turn.
func (l *holder) takeTurn() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.releasing && l.mu.released == nil {
		l.mu.released = make(chan struct{})
	}
	l.mu.releasing = true
	return l.mu.released
}

func (l *holder) endTurn() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.released != nil {
		close(l.mu.released)
	}
	l.mu.releasing, l.mu.released = false, nil
}

// tryRelease is releaseOnce without the wait for another release.
func (l *holder) tryRelease(ctx context.Context) error {
	l.mu.Lock()
	needed, outcome := l.mu.state.StartRelease(), l.mu.outcome
	l.mu.Unlock()
	if !needed {
		return outcome
	}
	err := l.asOwner(ctx, func(ctx context.Context) error {
		if l.releases().HasRoomForEarly() {
			ctx = earlyrelease.Ask(ctx, earlyRepeats)
		}
		res, err := l.client.Release(ctx, &ReleaseRequest{LockID: l.lockID, ClientID: l.clientID, Version: l.version})
		res = cmp.Or(res, &ReleaseResult{})
		return unlessDone("Release", res.Released, res.Error, err)
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.mu.state
	if s.Phase == lease.Settled {
		return l.mu.outcome
	}
	if s.FinishRelease(l.answerOf(err)) {
		err = nil
	}
	if s.Phase == lease.Settled {
		l.mu.outcome = err
		if l.mu.endDiscard != nil {
			l.mu.endDiscard()
		}
	}
	return err
}

func (l *holder) answerOf(released error) lease.Answer {
	switch {
	case released == nil:
		return lease.Released
	case isRefusal(released) && detailsOf(released)["version"] != strconv.FormatInt(l.version, 10):
		return lease.Gone
	case isRefusal(released): // the grant stands: the caller has another identity
		return lease.NotApplied
	case outcomeOf(released) == failure.OutcomeNotProposed:
		return lease.NotApplied
	}
	return lease.Unknown
}

func (l *holder) isSettled() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.state.Phase == lease.Settled
}

// isLeftOver reports whether a release has failed with err, and another may succeed.
func (l *holder) isLeftOver(err error) bool {
	return !l.isSettled() && mayRepeatRelease(err)
}

func mayRepeatRelease(err error) bool { return !isPermanent(err) && !isRefusal(err) }

// earlyRepeats are the limits of discard, for a release that fails after it has returned early.
var earlyRepeats = &earlyrelease.Repeats{If: mayRepeatRelease, Each: releaseLimit, Within: discardLimit}
