package lockservice

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

// overloadedHeader is pb.Replies.Overloaded for unary calls. Its only value is 1.
const overloadedHeader = "raftlock-overloaded"

// checkRoom refuses the calls that can stay open for long, if open calls have taken their memory.
// Holders can still renew and release. A stream declines calls then, so they come here, too.
//
// It comes before the request is read: in a burst, thousands of headers can precede the first request.
func (s *Service) checkRoom(ctx context.Context, method string) error {
	if method != pb.RaftLock_Acquire_FullMethodName && method != pb.RaftLock_GetLocks_FullMethodName {
		return nil
	}
	limit, full := connlimit.Of(ctx).Full()
	if !full {
		return nil
	}
	const what, setting = "open calls have reached their memory limit", "a quarter of Memory, --memory or GOMEMLIMIT"
	s.overloads.Warn(s.logger, s.clock.Now(), "rejecting new calls: "+what, "limit", limit, "setting", setting)
	if !s.gate.AdmitsAll() { // the gate has not seen this caller
		return rateLimited("%s (%s)", what, setting)
	}
	return rateLimited("%s of %d MiB (%s)", what, limit>>20, setting)
}

// rateLimited is the refusal of a call that has changed nothing.
func rateLimited(format string, args ...any) error {
	return statusOf(&pb.ErrorDetail{
		Code: pb.ErrorCode_RATE_LIMITED, Message: fmt.Sprintf(format, args...),
		Details: failure.OutcomeNotProposed.Details(),
	})
}

// listingMemory is what one listing can take.
const listingMemory = 4 << 20

// isSmall reports whether a listing needs neither that memory nor, as a rule, a place in the member's queue.
func isSmall(req *client.GetLocksRequest) bool {
	return backend.IsNarrow(req) && req.Limit <= input.SmallPage
}

// beginListing admits a listing. Call end when it is made. In a small member, a long queue
// of them would wait for seconds, only to find no room for the answers.
func (s *Service) beginListing(ctx context.Context) (end func(), err error) {
	open, leave := s.listings.Enter(guard.NameOf(ctx), func() *atomic.Int64 { return new(atomic.Int64) })
	end = func() {
		open.Add(-1)
		leave()
	}
	if limit := s.memory / listingMemory; open.Add(1) > limit && limit > 0 {
		end()
		return nil, rateLimited("too many listings are under way: the limit is %d (one for each %d MiB of Memory or --memory)", limit, listingMemory>>20)
	}
	return end, nil
}
