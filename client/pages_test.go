package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/pb"
)

func TestLaterPageKeepsToMaxRetriesInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var attempts atomic.Int32
		f.member(n1, func(_ context.Context, _ string, req proto.Message) (proto.Message, error) {
			if req.(*pb.GetLocksRequest).GetStartAfter() == "" {
				return &pb.GetLocksResponse{Locks: []*pb.LockInfo{{LockId: "a"}}, HasMore: true}, nil
			}
			attempts.Add(1)
			return nil, refusal(codes.Unavailable, &pb.ErrorDetail{Code: pb.ErrorCode_NO_LEADER})
		})
		c := f.client(nil, n1)
		policy := DefaultRetryPolicy()
		policy.MaxRetries = 1
		c.SetRetryPolicy(policy)
		_, err := c.GetLocks(t.Context(), &GetLocksRequest{})
		if !errors.Is(err, ErrLeaderUnavailable) || attempts.Load() != 2 {
			t.Errorf("%d attempts, want 2: %v", attempts.Load(), err)
		}
	})
}
