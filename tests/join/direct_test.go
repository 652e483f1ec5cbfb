package join

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// countDirectCalls makes an Acquire, a Renew and a Release while the leader cannot commit. It
// returns how many of them wait in the member's loop on their caller's own goroutine.
func countDirectCalls(ctx context.Context, t *testing.T, d *testcluster.Deployment, at *testcluster.Instance) (direct int) {
	c := at.Client()
	acquire := func(lock string) (*client.AcquireResult, error) {
		return c.Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: "me", TTL: time.Minute})
	}
	renewed, err := acquire("renewed")
	check(t, err)
	released, err := acquire("released")
	check(t, err)

	d.Partition(d.Settle()[0])
	var calls sync.WaitGroup
	var errs [3]error
	calls.Go(func() { _, errs[0] = acquire("acquired") })
	calls.Go(func() {
		_, errs[1] = c.Renew(ctx, &client.RenewRequest{LockID: "renewed", ClientID: "me", Version: renewed.Lock.Version, NewTTL: time.Minute})
	})
	calls.Go(func() {
		_, errs[2] = c.Release(ctx, &client.ReleaseRequest{LockID: "released", ClientID: "me", Version: released.Lock.Version})
	})
	synctest.Wait()
	stacks := make([]byte, 16<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if strings.Contains(stack, "countDirectCalls.func") && strings.Contains(stack, "loop.(*Loop).Await") {
			direct++
		}
	}
	d.Heal()
	calls.Wait()
	for _, err := range errs {
		check(t, err)
	}
	return direct
}

func TestLockCallsOnTheLeaderAreFunctionCalls(t *testing.T) {
	for name, c := range map[string]struct {
		voter, want      int
		transfer, header bool
	}{
		"leader":        {voter: 0, want: 3},
		"follower":      {voter: 1},
		"new leader":    {voter: 1, transfer: true, want: 3},
		"former leader": {voter: 0, transfer: true},
		"gRPC header":   {voter: 0, header: true},
	} {
		t.Run(name, func(t *testing.T) {
			deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
				ctx, voters := t.Context(), d.Settle()
				if c.transfer {
					check(t, voters[0].Node().TransferLeadership(ctx, voters[1].Name()))
				}
				if c.header {
					ctx = metadata.AppendToOutgoingContext(ctx, "trace", "1")
				}
				if got := countDirectCalls(ctx, t, d, voters[c.voter]); got != c.want {
					t.Errorf("%d calls are direct, want %d", got, c.want)
				}
			})
		})
	}
}

func TestCancelEndsADirectWaitAtOnce(t *testing.T) {
	deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		c := d.Settle()[0].Client()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		begun := time.Now()
		if _, err := client.Hold(ctx, c, "kept"); !errors.Is(err, context.Canceled) || time.Since(begun) != time.Millisecond {
			t.Errorf("the wait has ended after %v with %v", time.Since(begun), err)
		}
		time.Sleep(100 * time.Millisecond)
		if info, err := c.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "kept"}); err != nil || info.WaiterCount != 0 {
			t.Errorf("%+v, %v; want no waiter", info, err)
		}
	})
}
