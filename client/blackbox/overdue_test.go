package blackbox_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/testcluster"
)

// A reader has got its share, but the answer is late. A second reader joins meanwhile.
func TestLateShareIsNotNamedAsTheHolder(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			_, _ = m.RaftLockClient.Acquire(ctx, req)
			m.mend()
			other := mustHold(t, c.Client(), "a", client.Shared())
			<-ctx.Done()
			_ = other.Release(ctx)
			return nil, client.NewClientError("Acquire", unknown(ctx.Err()), 0, nil)
		})
		_, err := client.Hold(t.Context(), m, "a", client.Shared(), client.WithWait(3*time.Second))
		is(t, "the error", err, context.DeadlineExceeded)
		isNot(t, "the error", err, client.ErrLockHeld)
	})
}

// The caller's deadline comes before the end of WithWait. The error has both it and the holder.
func TestEarlierDeadlineNamesTheHolderWithEachClient(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		held := mustHold(t, s.Client(), "a", client.WithClientID("web"))
		for kind, c := range map[string]client.Client{"in process": s.Client(), "over the network": s.dial(0, 1, 2)} {
			for _, left := range []time.Duration{500 * time.Millisecond, 3 * time.Second} {
				ctx, cancel := context.WithTimeout(t.Context(), left)
				_, err := client.Hold(ctx, c, "a", client.WithWait(time.Minute), client.WithClientID("web"))
				cancel()
				is(t, "the error "+kind, err, client.ErrLockHeld, context.DeadlineExceeded)
			}
		}
		equal(t, "Release", held.Release(t.Context()), nil)
	})
}

// The answer is late, and others have shares. They are named only if they have kept the caller out.
func TestLateAnswerNamesAnOlderShareOnlyIfThereWasNoRoom(t *testing.T) {
	for others, want := range map[int]bool{1: false, 2: true} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			for range others {
				defer mustHold(t, c.Client(), "a", client.Permits(1, 2)).Release(t.Context())
			}
			m := newMachine(c.Client())
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				_, _ = m.RaftLockClient.Acquire(ctx, req)
				<-ctx.Done()
				return nil, client.NewClientError("Acquire", unknown(ctx.Err()), 0, nil)
			})
			_, err := client.Hold(t.Context(), m, "a", client.Permits(1, 2), client.WithWait(3*time.Second))
			is(t, "the error", err, context.DeadlineExceeded)
			equal(t, "whether it is ErrLockHeld", errors.Is(err, client.ErrLockHeld), want)
		})
	}
}

// The cluster does not count time without a leader. So it ends a wait later than its caller
// expects.

// withoutALeader splits a cluster of three for a while, one second from now.
func withoutALeader(c *testcluster.Cluster, d time.Duration) {
	time.AfterFunc(time.Second, func() { c.Partition([]int{0}, []int{1}, []int{2}) })
	time.AfterFunc(time.Second+d, c.Heal)
}

func holdForAnHour(t *testing.T, c *testcluster.Cluster) {
	must[*client.AcquireResult](t)(c.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "web-2", TTL: time.Hour}))
}

func TestTimeoutNamesTheHolderAfterAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithGRPC())
		holdForAnHour(t, c)
		for _, cl := range []client.RaftLockClient{c.ClientOn(0), c.Dial(c.ClientConfig())} {
			for _, test := range []struct {
				deadline time.Duration
				opt      client.HoldOption
			}{
				{time.Hour, client.WithWait(8 * time.Second)},
				{8 * time.Second, client.WithPriority(0)},
				{8 * time.Second, client.WithWait(time.Minute)},
			} {
				withoutALeader(c, time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), test.deadline)
				_, err := client.Hold(ctx, cl, "a", test.opt)
				cancel()
				is(t, "the error", err, client.ErrTimeout, client.ErrLockHeld)
				if err == nil || !strings.HasSuffix(err.Error(), "held by web-2") {
					t.Errorf("the text is %q", err)
				}
				time.Sleep(time.Second)
				equal(t, "the waiters that are left", info(t, cl, "a").WaiterCount, int32(0))
			}
		}
	})
}

// A read shows only the oldest share. That may have the ClientID of the caller.
func TestTimeoutBehindAnOwnShareIsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		cl := c.Client()
		for _, id := range []string{"me", "web-2"} {
			req := &client.AcquireRequest{LockID: "a", ClientID: id, RequestID: "r", TTL: time.Hour, Weight: 1, Limit: 2}
			must[*client.AcquireResult](t)(cl.Acquire(t.Context(), req))
		}
		for _, share := range []client.HoldOption{client.Permits(1, 2), client.Permits(1, 1)} {
			withoutALeader(c, time.Second)
			_, err := client.Hold(t.Context(), cl, "a", share, client.WithClientID("me"), client.WithWait(8*time.Second))
			is(t, "the error", err, client.ErrTimeout, client.ErrLockHeld)
		}
	})
}

// The connection breaks in the last second. The repeat finds its place, which has the late end.
func TestTimeoutOfARepeatNamesTheHolderAfterAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		holdForAnHour(t, c)
		m := newMachine(c.Node(0).Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			m.onAcquire(nil)
			ctx, cancel := context.WithCancelCause(ctx)
			defer cancel(nil)
			time.AfterFunc(7200*time.Millisecond, func() { cancel(callctx.ErrConnectionLost) })
			_, _ = m.RaftLockClient.Acquire(ctx, req)
			return nil, unknown(client.ErrUnavailable)
		})
		withoutALeader(c, 2*time.Second)
		_, err := client.Hold(t.Context(), m, "a", client.WithWait(8*time.Second))
		is(t, "the error", err, client.ErrTimeout, client.ErrLockHeld)
	})
}

func TestHoldWaitsOnAfterLongElections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{DefaultWait: time.Second, MaxWait: 10 * time.Second}))
		holdForAnHour(t, c)
		cfg := c.ClientConfig()
		cfg.RequestTimeout = time.Second
		withoutALeader(c, 3*time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(15*time.Second, cancel).Stop()
		_, err := client.Hold(ctx, c.Dial(cfg), "a")
		is(t, "the error", err, context.Canceled)
	})
}

// A program may close its client and exit as soon as Hold has failed, as raftlock lock does.
func TestSetLeavesNothingBehindAfterAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithGRPC())
		holdForAnHour(t, c)
		cl := c.Dial(c.ClientConfig())
		withoutALeader(c, time.Second)
		_, err := client.Hold(t.Context(), cl, "a", client.And("0"), client.WithTTL(time.Hour), client.WithWait(8*time.Second))
		if err := cl.Close(); err != nil {
			t.Error(err)
		}
		is(t, "the error", err, client.ErrTimeout, client.ErrLockHeld)
		isFree(t, c.Client(), "0")
	})
}

// The holder is named just before the deadline. Then the leader's disk is too slow for the release.
func TestSetIsGivenUpInTimeWithSlowDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const wait = 4 * time.Second
		c := testcluster.New(t, 3, testcluster.WithGRPC())
		holdForAnHour(t, c)
		delayDisks := func(d time.Duration) {
			for i := range 3 {
				c.DelayDisk(i, d, 0)
			}
		}
		time.AfterFunc(wait-300*time.Millisecond, func() { delayDisks(2 * time.Second) })
		begun := time.Now()
		_, err := client.Hold(t.Context(), c.Dial(c.ClientConfig()), "a", client.And("0"), client.WithTTL(time.Hour), client.WithWait(wait))
		if took := time.Since(begun); took > wait+500*time.Millisecond {
			t.Errorf("Hold took %v", took)
		}
		is(t, "the error", err, client.ErrTimeout, client.ErrLockHeld)
		delayDisks(0)
		time.Sleep(5 * time.Second)
		isFree(t, c.Client(), "0")
	})
}

// The cluster's own answer needs a write, which takes longer than the last quarter of these waits.
func TestHeldLockIsNoOutageWithSlowDisks(t *testing.T) {
	const ms = time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithGRPC())
		holdForAnHour(t, c)
		clients := []client.RaftLockClient{c.ClientOn(0), c.ClientOn(1), c.ClientOn(2), c.Dial(c.ClientConfig())}
		for _, test := range []struct {
			wait, fsync time.Duration
			id          string
		}{{20 * ms, 6 * ms, "me"}, {50 * ms, 10 * ms, "me"}, {50 * ms, 15 * ms, "me"}, {100 * ms, 30 * ms, "me"}, {500 * ms, 40 * ms, "me"}, {100 * ms, 15 * ms, "web-2"}} {
			for i := range 3 {
				c.DelayDisk(i, test.fsync, 0)
			}
			for n := range 20 {
				_, err := client.Hold(t.Context(), clients[n%4], "a", client.WithWait(test.wait), client.WithClientID(test.id))
				if !errors.Is(err, client.ErrLockHeld) {
					t.Errorf("%+v, call %d: %v", test, n, err)
				}
			}
		}
		for _, wait := range []time.Duration{50 * ms, 5 * time.Second} {
			for _, cl := range clients {
				time.AfterFunc(wait/3, func() { c.Partition([]int{0}, []int{1}, []int{2}) })
				_, err := client.Hold(t.Context(), cl, "a", client.WithWait(wait))
				is(t, "the error of an outage", err, client.ErrTimeout)
				isNot(t, "the error of an outage", err, client.ErrLockHeld)
				c.Heal()
				time.Sleep(5 * time.Second)
			}
		}
	})
}
