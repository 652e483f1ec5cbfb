package client

import (
	"context"
	"errors"
	"strconv"

	"github.com/raftlock/raftlock/internal/call/callctx"
)

// asOwner makes a renewal or a release. Only the identity that took a lock may do so. If callers share
// the grant, and the credentials in ctx are refused, it tries those with which the lock was acquired.
func (l *holder) asOwner(ctx context.Context, call func(context.Context) error) error {
	err := call(ctx)
	if l.caller == nil || !l.refusesCaller(err) {
		return err
	}
	for _, acquirer := range callctx.AcquirersOf(l.caller) {
		borrowed, cancel := l.withValuesOf(ctx, acquirer)
		err = call(borrowed)
		cancel()
		if !l.refusesCaller(err) {
			break
		}
	}
	return err
}

// refusesCaller reports whether a call has failed because of its credentials, so the grant may stand.
func (l *holder) refusesCaller(err error) bool {
	return errors.Is(err, ErrPermissionDenied) ||
		errors.Is(err, ErrNotLockOwner) && detailsOf(err)["version"] == strconv.FormatInt(l.version, 10)
}

// withValuesOf returns a context that has the end and the options of ctx, but the values of other.
func (l *holder) withValuesOf(ctx, other context.Context) (context.Context, context.CancelFunc) {
	left, limited := l.clock.Left(ctx)
	if !limited {
		left = discardLimit
	}
	call, cancel := l.clock.WithTimeout(context.WithoutCancel(other), left)
	stop := context.AfterFunc(ctx, func() {
		if ctx.Err() == context.Canceled { // a timeout must stay one: the client then tries another member
			cancel()
		}
	})
	return callctx.OptionsOf(ctx).In(call), func() {
		stop()
		cancel()
	}
}
