package httpapi

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/pb"
)

// Without a majority, a request ends lateAfter and probeLimit after its wait. The promise is 5 s,
// unless this process is busy.
const (
	lateAfter  = 2500 * time.Millisecond
	probeLimit = 2 * time.Second
)

// lateIn is the time until a request is late.
func (q *request) lateIn() time.Duration { return min(q.wait, math.MaxInt64-lateAfter) + lateAfter }

// withDeadline returns a context that ends if the request is stuck. Call stop once, after the call.
// Only a late request costs a goroutine.
func (q *request) withDeadline() (_ context.Context, stop func() (stuck bool)) {
	ctx, cancel := context.WithCancel(q.ctx)
	verdict := make(chan bool, 1)
	late := time.AfterFunc(runqueue.Stretch(q.lateIn()), func() {
		defer cancel()
		verdict <- q.isStuck(ctx)
	})
	return ctx, func() bool {
		cancel()
		return !late.Stop() && <-verdict
	}
}

// isStuck returns true when a late request must end, and false when ctx ends. A wait may go
// on while the cluster answers: elections pause it, and a retry keeps the wait of its first attempt.
func (q *request) isStuck(ctx context.Context) bool {
	for ctx.Err() == nil {
		probe, cancel := context.WithTimeout(ctx, runqueue.Stretch(probeLimit))
		alive := q.call.Waits && q.clusterAnswers(probe)
		<-probe.Done()
		if cancel(); !alive {
			return ctx.Err() == nil
		}
	}
	return false
}

// whyLate explains the last failure of a request that its deadline has ended. The backend also
// retries while all locks pause. The leader has answered then, and no other instance would do better.
func whyLate(last *pb.ErrorDetail) string {
	if left, err := time.ParseDuration(last.Details[failure.DetailRecovery]); err == nil {
		return failure.PauseNote(left)
	}
	return "the cluster did not serve in time, and may have no majority: ask another instance (" + last.Message + ")"
}

// clusterAnswers reads the request's lock, which needs a majority.
func (q *request) clusterAnswers(ctx context.Context) bool {
	call := lockservice.Call{Call: q.call.Call}
	call.Method = pb.RaftLock_GetLockInfo_FullMethodName
	return q.Service.Do(ctx, call, func(ctx context.Context, locks guard.Client) error {
		if _, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: call.Lock}); !errors.Is(err, client.ErrLockNotFound) {
			return err
		}
		return nil
	}) == nil
}
