// Package callctx holds what the context of a lock call can say beyond its
// end: a server that runs calls for remote callers tells the client which it
// calls in process that a caller's connection is lost. That is no cancel: the
// call's wait keeps its place for a while, to be claimed over another connection.
package callctx

import (
	"context"
	"errors"
)

// ErrNested is part of the error of a call for a lock that its own context holds.
var ErrNested = errors.New("the caller already holds this lock, and locks are not reentrant")

// ErrConnectionLost is the cause (context.Cause) of a call's context that
// ended with the connection of its caller.
var ErrConnectionLost = errors.New("connection of the caller is lost")

// ErrTableFull is part of a refusal that is not due to the caller's quota, whatever its limit's value.
var ErrTableFull = errors.New("the lock table is full")

// IsCancelled reports whether the caller has ended a call, and has not just lost its connection.
func IsCancelled(ctx context.Context) bool {
	return ctx.Err() != nil && !errors.Is(context.Cause(ctx), ErrConnectionLost)
}
