package grpcclient_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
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

// limitedLister is a member that takes one call a second. It has three locks, each on a page
// of its own, and they never change.
func limitedLister() func(context.Context, string, proto.Message) (proto.Message, error) {
	var free time.Time
	return func(ctx context.Context, _ string, message proto.Message) (proto.Message, error) {
		req, ok := message.(*pb.GetLocksRequest)
		if !ok {
			return &pb.PingResponse{HasLeader: true}, nil
		}
		if time.Now().Before(free) {
			return nil, refusal(codes.ResourceExhausted, &pb.ErrorDetail{Code: pb.ErrorCode_RATE_LIMITED})
		}
		free = time.Now().Add(time.Second)
		if req.GetAfter() != 0 {
			select {
			case <-time.After(req.GetWait().AsDuration()):
			case <-ctx.Done():
			}
			return &pb.GetLocksResponse{Revision: 1, Since: 1}, nil
		}
		id := req.GetStartAfter() + "x"
		return &pb.GetLocksResponse{Locks: []*pb.LockInfo{{LockId: id}}, HasMore: len(id) < 3, Revision: 1}, nil
	}
}

func TestLocksOutlastsARateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, limitedLister())
		locks := 0
		for _, err := range Locks(t.Context(), f.client(nil, n1), nil) {
			if err != nil {
				t.Fatalf("after %d locks: %v", locks, err)
			}
			locks++
		}
		if locks != 3 {
			t.Errorf("%d locks, want 3", locks)
		}
	})
}

// The listing uses up the allowance. An error after it would cause the next listing.
func TestWatchSettlesUnderARateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, limitedLister())
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		time.AfterFunc(time.Minute, cancel)
		locks, failures := 0, 0
		for _, err := range Watch(ctx, f.client(nil, n1), "*") {
			if err != nil {
				failures++
			} else {
				locks++
			}
		}
		if locks != 3 || failures != 0 {
			t.Errorf("%d locks and %d errors, want 3 and none", locks, failures)
		}
	})
}

// The member forgets the changes between two pages, so the client lists all locks instead.
func TestListingInPlaceOfChangesOutlastsARateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		all := limitedLister()
		f.member(n1, func(ctx context.Context, method string, message proto.Message) (proto.Message, error) {
			req := message.(*pb.GetLocksRequest)
			if req.GetAfter() != 0 && req.GetStartAfter() == "" {
				return &pb.GetLocksResponse{Locks: []*pb.LockInfo{{LockId: "x"}}, HasMore: true, Revision: 2, Since: 1}, nil
			}
			return all(ctx, method, &pb.GetLocksRequest{StartAfter: req.GetStartAfter()})
		})
		got, err := f.client(nil, n1).GetLocks(t.Context(), &GetLocksRequest{After: 1})
		if err != nil || len(got.Locks) != 3 || got.Since != 0 {
			t.Errorf("%d locks since %d, want all 3: %v", len(got.Locks), got.Since, err)
		}
	})
}

func TestPageWaitsOutARateLimitAlthoughAnotherMemberIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		free := time.Now().Add(5 * time.Second)
		f.member(n1, func(context.Context, string, proto.Message) (proto.Message, error) {
			if time.Now().Before(free) {
				return nil, refusal(codes.ResourceExhausted, &pb.ErrorDetail{Code: pb.ErrorCode_RATE_LIMITED})
			}
			return &pb.GetLocksResponse{}, nil
		})
		f.member(n2, yes)
		stop := make(chan struct{})
		c := f.client(silencing(f, stop, n2), n1, n2)
		c.Connect(t.Context())
		synctest.Wait() // both are connected
		close(stop)
		if _, err := c.GetLocks(t.Context(), &GetLocksRequest{StartAfter: "a"}); err != nil {
			t.Error(err)
		}
	})
}

// The caller may see "b" all the time, except while its second page is read.
func TestWatchNoticesPermissionsThatDifferBetweenPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var secondPages atomic.Int32
		f.member(n1, func(ctx context.Context, _ string, message proto.Message) (proto.Message, error) {
			req, ok := message.(*pb.GetLocksRequest)
			switch {
			case !ok:
				return &pb.PingResponse{HasLeader: true}, nil
			case req.GetAfter() != 0:
				select {
				case <-time.After(req.GetWait().AsDuration()):
				case <-ctx.Done():
				}
				return &pb.GetLocksResponse{Revision: 1, Since: 1}, nil
			case req.GetStartAfter() == "":
				return &pb.GetLocksResponse{Locks: []*pb.LockInfo{{LockId: "a"}}, HasMore: true, Revision: 1}, nil
			case secondPages.Add(1) == 1:
				return &pb.GetLocksResponse{Revision: 1, Scope: 7}, nil
			}
			return &pb.GetLocksResponse{Locks: []*pb.LockInfo{{LockId: "b"}}, Revision: 1}, nil
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		time.AfterFunc(time.Minute, cancel)
		for lock, err := range Watch(ctx, f.client(nil, n1), "*") {
			if err != nil {
				t.Fatal(err)
			}
			if lock.LockID == "b" {
				return
			}
		}
		t.Error("b never came")
	})
}
