package testcluster

import (
	"context"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/internal/call/retry"
)

// isLimited reports whether the wait ends by itself. A deadline that gRPC has passed on from the
// caller counts too, because it hides a longer limit of the service.
func (c *lockCall) isLimited() bool {
	_, hasDeadline := c.ctx.Deadline()
	return hasDeadline || !c.Wait || c.WaitTimeout < retry.MaxWait
}

// testHasGivenUp reports whether ctx serves a request of the test, which no longer waits for the answer.
func testHasGivenUp(ctx context.Context) bool {
	gone := serverAddrOf(ctx).testGone
	if gone == nil {
		return false
	}
	call, isGRPC := grpc.ServerTransportStreamFromContext(ctx).(interface{ Context() context.Context })
	return gone.Load() || isGRPC && call.Context().Err() != nil
}
