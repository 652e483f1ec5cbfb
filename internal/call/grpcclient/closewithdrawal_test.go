package grpcclient_test

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

// A crowd of withdrawals uses the first connection. Here that one is silently dead.
func TestCloseWithdrawsACrowdOverTheOtherConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const crowd = 3 * urgentWithdrawals
		f := newFleet(t)
		var crowded sync.WaitGroup
		crowded.Add(1)
		member := f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			crowded.Wait()
			return yes(ctx, method, req)
		})
		w := newTwoWires(f)
		w.conns[laneCalls].dead.Store(true)
		startWithdrawals(t, w.client, crowd)
		crowded.Done()
		_ = w.client.Close()
		if got := withdrawnAt(member); got != crowd {
			t.Errorf("%d of %d calls were withdrawn", got, crowd)
		}
	})
}

// The member answers on neither connection, but another one serves.
func TestCloseWithdrawsAtAnotherMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
			return nil, unanswered(ctx)
		})
		other := f.member(n2, nil)
		c := f.client(nil, n1, n2)
		for _, e := range c.Endpoints() {
			e.Connect()
		}
		synctest.Wait()
		startWithdrawals(t, c, 1)
		_ = c.Close()
		if got := withdrawnAt(other); got != 1 {
			t.Errorf("%d calls were withdrawn, want 1", got)
		}
	})
}

// The first member is silent, and the other one answers late. Close has no time for many round trips.
func TestCloseWithdrawsACrowdWhoseAnswersAreLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const crowd = 400
		f := newFleet(t)
		f.member(n1, func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
			return nil, unanswered(ctx)
		})
		other := f.member(n2, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			time.Sleep(200 * time.Millisecond)
			return yes(ctx, method, req)
		})
		c := f.client(nil, n1, n2)
		for _, e := range c.Endpoints() {
			e.Connect()
		}
		synctest.Wait()
		startWithdrawals(t, c, crowd)
		_ = c.Close()
		time.Sleep(time.Second)
		if got := withdrawnAt(other); got != crowd {
			t.Errorf("%d of %d calls were withdrawn", got, crowd)
		}
	})
}

// lingering is a wrapper that keeps the answer of an Acquire until Close has returned.
type lingering struct {
	RaftLockClient
	closed <-chan struct{}
}

func (l lingering) Acquire(ctx context.Context, r *AcquireRequest) (*AcquireResult, error) {
	res, err := l.RaftLockClient.Acquire(ctx, r)
	<-l.closed
	return res, err
}

// The withdrawal begins only halfway through closeGrace. Its copy must not wait for another half.
func TestCloseWithdrawsOverTheOtherConnectionBehindASlowWrapper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		member := f.member(n1, nil)
		w := newTwoWires(f)
		go func() { _, _ = Hold(t.Context(), lingering{w.client, w.client.Gone()}, "l", NoWait()) }()
		synctest.Wait()
		w.conns[laneUrgent].dead.Store(true)
		_ = w.client.Close()
		time.Sleep(time.Minute)
		if len(member.heardOf("CancelWait")) == 0 {
			t.Error("the grant was not withdrawn")
		}
	})
}

// startWithdrawals makes repeats whose context has ended. These are only withdrawn.
func startWithdrawals(t *testing.T, c *remote, calls int) {
	ended, end := context.WithCancel(t.Context())
	end()
	for i := range calls {
		_, _ = c.Acquire(ended, &AcquireRequest{LockID: "l", ClientID: "me", RequestID: strconv.Itoa(i), Attempt: 2})
		synctest.Wait()
	}
}

// withdrawnAt counts the requests whose withdrawal a member has heard.
func withdrawnAt(m *fakeMember) int {
	requests := map[string]bool{}
	for _, req := range m.heardOf("CancelWait") {
		requests[req.(*pb.CancelWaitRequest).GetRequestId()] = true
	}
	return len(requests)
}
