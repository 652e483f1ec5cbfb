package lockservice

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/base/clock"
)

func countedAcquire(result *error) (*Service, grpc.MethodHandler) {
	s := &Service{Shared: NewShared(0), clock: clock.Of(nil)}
	return s, s.counted("raftlock.RaftLock", "Acquire", func(any, context.Context, func(any) error, grpc.UnaryServerInterceptor) (any, error) {
		return nil, *result
	})
}

func TestCallsAreCountedByCode(t *testing.T) {
	var result error
	s, call := countedAcquire(&result)
	for _, result = range []error{nil, nil, status.Error(codes.Unavailable, ""), status.Error(99, "")} {
		_, _ = call(nil, t.Context(), nil, nil)
	}
	got := s.RPCs()[0]
	if got.Started != 4 || got.Durations.Count != 4 || got.Handled["OK"] != 2 || got.Handled["Unavailable"] != 1 || got.Handled["Unknown"] != 1 {
		t.Errorf("counted %+v", got)
	}
}

func BenchmarkCountCall(b *testing.B) {
	_, call := countedAcquire(new(error))
	for b.Loop() {
		_, _ = call(nil, b.Context(), nil, nil)
	}
}
