package grpcclient_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

// A member of an older build ignores After and Wait, and has no revisions.
func TestWatchOfAnOldMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		begun := time.Now()
		f.member(n1, func(context.Context, string, proto.Message) (proto.Message, error) {
			locks := []*pb.LockInfo{{LockId: "a", OwnerId: "one", Version: 1}, {LockId: "b", Version: 2}}
			switch since := time.Since(begun); {
			case since > 4500*time.Millisecond:
				locks = nil
			case since > 2500*time.Millisecond:
				locks[0].Version = 3
			}
			return &pb.GetLocksResponse{Locks: locks}, nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var got []string
		for lock, err := range Watch(ctx, f.client(nil, n1), "") {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, fmt.Sprintf("%v %s=%s,%d", time.Since(begun), lock.LockID, lock.OwnerID, lock.Version))
		}
		if want := []string{"0s a=one,1", "0s b=,2", "3s a=one,3", "5s a=,3"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// All pages of one answer are changes, or all are the whole list. Only the first one waits.
func TestPagesOfChanges(t *testing.T) {
	for _, test := range []struct {
		remembers []bool // at each call
		since     int64
		revision  int64
		locks     []string
	}{
		{[]bool{true, true}, 5, 10, []string{"b", "d"}},
		{[]bool{false, true, true, true}, 0, 10, []string{"a", "b", "c", "d"}},
		{[]bool{true, false, true, true, true, true}, 0, 12, []string{"a", "b", "c", "d"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, calls := newFleet(t), 0
			f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				r := req.(*pb.GetLocksRequest)
				if waits := r.GetWait().AsDuration() > 0; waits != (calls == 0) {
					t.Errorf("call %d waits for %v", calls+1, r.GetWait().AsDuration())
				}
				ids, since := []string{"a", "b", "c", "d"}, int64(0)
				if r.GetAfter() != 0 && test.remembers[calls] {
					ids, since = []string{"b", "d"}, r.GetAfter()
				}
				answer, err := pages(ids, 1)(ctx, method, req)
				answer.(*pb.GetLocksResponse).Since, answer.(*pb.GetLocksResponse).Revision = since, int64(10+calls)
				calls++
				return answer, err
			})
			res, err := f.client(nil, n1).GetLocks(t.Context(), &GetLocksRequest{After: 5, Wait: time.Second})
			if err != nil || res.Since != test.since || res.Revision != test.revision || !slices.Equal(idsOf(res.Locks), test.locks) {
				t.Errorf("%v: %+v, %v, %v", test.remembers, res, idsOf(res.Locks), err)
			}
		})
	}
}

func TestWatcherOfAnOldMemberThatFallsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, begun := newFleet(t), time.Now()
		f.member(n1, func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
			if time.Since(begun) > 0 {
				<-ctx.Done()
			}
			return &pb.GetLocksResponse{}, ctx.Err()
		})
		for _, err := range Watch(t.Context(), f.client(nil, n1), "a") {
			if err != nil {
				break
			}
		}
		if took := time.Since(begun); took > 15*time.Second {
			t.Errorf("the error comes after %v", took)
		}
	})
}

// A member that does not remember the changes lists all locks. The time of the last change
// may be the same as before: clocks are coarse, or virtual.
func TestWatchSeesAHolderLeaveInAFullList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, holders := newFleet(t), int32(5)
		f.member(n1, func(context.Context, string, proto.Message) (proto.Message, error) {
			holders = max(holders-1, 2)
			lock := &pb.LockInfo{LockId: "a", OwnerId: "one", Version: 1, HolderCount: holders}
			return &pb.GetLocksResponse{Locks: []*pb.LockInfo{lock}, Revision: int64(10 - holders)}, nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), 110*time.Millisecond)
		defer cancel()
		var got []int32
		for lock, err := range Watch(ctx, f.client(nil, n1), "a") {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, lock.HolderCount)
		}
		if want := []int32{4, 3, 2}; !slices.Equal(got, want) {
			t.Errorf("the watcher is told of %v holders, want %v", got, want)
		}
	})
}
