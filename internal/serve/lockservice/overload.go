package lockservice

import (
	"context"
	"fmt"
	"sync"

	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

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
	s.overloads.Warn(s.logger, s.clock.Now(), "new calls are refused: "+what, "limit", limit, "setting", setting)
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

// listings counts the listings under way, by guard.NameOf. In a small member, a long queue
// of them would wait for seconds, only to find no room for the answers.
type listings struct {
	limit int64 // for each caller; 0 means none

	mu   sync.Mutex
	open map[string]int64
}

// begin admits a listing. Call end when it is made.
func (l *listings) begin(ctx context.Context) (end func(), err error) {
	caller := guard.NameOf(ctx)
	end = func() { l.add(caller, -1) }
	if open := l.add(caller, 1); l.limit > 0 && open > l.limit {
		end()
		return nil, rateLimited("too many listings are under way: the limit is %d (one for each %d MiB of Memory or --memory)", l.limit, listingMemory>>20)
	}
	return end, nil
}

func (l *listings) add(caller string, n int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open[caller] += n; l.open[caller] == 0 {
		delete(l.open, caller)
	}
	return l.open[caller]
}
