package retry

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/pb"
)

// An attempt that was lost may stand in the queue, whatever those after it say, and
// however short it was.
func TestPausesAfterALostAttempt(t *testing.T) {
	slow := DefaultPolicy()
	slow.InitialBackoff, slow.MaxBackoff = 4*time.Second, time.Minute
	lost := failure.New(pb.ErrorCode_UNAVAILABLE, failure.OutcomeUnknown, "the connection broke")
	lost.Sent = true
	refused := failure.New(pb.ErrorCode_UNAVAILABLE, failure.OutcomeNotProposed, "connection refused")
	for _, waits := range []bool{true, false} {
		s := Call{Op: Acquire, Policy: &slow, Attempt: 1}
		if waits {
			s.Wait = time.Hour
		}
		s.record(t.Context(), refused, ByPolicy)
		if d := s.backoff(refused); d <= ClaimWithin {
			t.Errorf("waits %v: %v after an attempt that was not proposed", waits, d)
		}
		s.record(t.Context(), lost, ByPolicy)
		s.record(t.Context(), refused, ByPolicy)
		if d := s.backoff(refused); d <= ClaimWithin != waits {
			t.Errorf("waits %v: %v after one that was lost and one that was refused", waits, d)
		}
		if d := s.Bounded(time.Minute); d <= ClaimWithin != waits {
			t.Errorf("waits %v: a redirect pauses for %v", waits, d)
		}
	}
}
