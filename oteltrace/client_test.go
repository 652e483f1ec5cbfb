package oteltrace_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/testutil/reused"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/oteltrace"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestHoldThatIsNotReleasedEndsItsSpan(t *testing.T) {
	const wait = "raftlock.wait 0s raftlock.lock=a\n"
	for name, tc := range map[string]struct {
		then func(t *testing.T, traced, other client.Client, token int64)
		want string
	}{
		"expired after a renewal": {func(t *testing.T, traced, _ client.Client, token int64) {
			_, err := traced.Renew(t.Context(), &client.RenewRequest{LockID: "a", ClientID: "me", Version: token, NewTTL: 5 * time.Second})
			must(t, err)
		}, "raftlock.hold 6s raftlock.lock=a raftlock.end=expired\n"},
		"taken away": {func(t *testing.T, traced, other client.Client, token int64) {
			_, err := other.Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: "me", Version: token})
			must(t, err)
			if _, err := traced.Renew(t.Context(), &client.RenewRequest{LockID: "a", ClientID: "me", Version: token, NewTTL: time.Second}); !errors.Is(err, client.ErrNotLockOwner) {
				t.Fatal(err)
			}
		}, "raftlock.hold 1s raftlock.lock=a raftlock.end=lost\n"},
		"client closed": {func(t *testing.T, traced, _ client.Client, _ int64) {
			must(t, traced.Close())
		}, "raftlock.hold 1s raftlock.lock=a raftlock.end=closed\n"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				provider, spans := newProvider(t)
				cluster := testcluster.New(t, 1)
				traced := oteltrace.Wrap(cluster.Client(), provider)
				var b reused.Buffer // spans outlive the request
				res, err := traced.Acquire(t.Context(), &client.AcquireRequest{LockID: b.String("a"), ClientID: "me", TTL: 2 * time.Second})
				b.Overwrite()
				must(t, err)
				time.Sleep(time.Second)
				tc.then(t, traced, cluster.Client(), res.Lock.Version)
				time.Sleep(time.Minute)
				if got := tree(spans.Ended(), trace.SpanID{}, ""); got != wait+tc.want {
					t.Fatalf("the trace is\n%swant\n%s", got, wait+tc.want)
				}
				if status := spans.Ended()[1].Status(); status.Code != codes.Error {
					t.Errorf("the hold has status %v", status)
				}
			})
		})
	}
}

func TestWaitThatTimesOutNamesTheHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, spans := newProvider(t)
		cluster := testcluster.New(t, 1)
		_, err := cluster.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "export"})
		must(t, err)
		_, err = oteltrace.Wrap(cluster.Client(), provider).Acquire(t.Context(),
			&client.AcquireRequest{LockID: "a", ClientID: "me", Wait: true, WaitTimeout: time.Second})
		const want = "raftlock.wait 1s raftlock.lock=a raftlock.holder=export\n"
		if got := tree(spans.Ended(), trace.SpanID{}, ""); got != want || !errors.Is(err, client.ErrTimeout) {
			t.Errorf("error %v, and the trace is\n%swant\n%s", err, got, want)
		}
	})
}

// ExpiresAt counts from before a call. After a slow one, a new grant seems to be over. Do renews
// it and holds it.
func TestSlowAcquireDoesNotEndTheSpanOfItsHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, spans := newProvider(t)
		cluster := testcluster.New(t, 1, testcluster.WithGRPC())
		cluster.DelayDisk(0, time.Millisecond, 0) // a renewal takes time
		remote := cluster.Dial(cluster.ClientConfig())
		work := func(context.Context, int64) error {
			time.Sleep(10 * time.Second)
			return nil
		}
		must(t, client.Do(t.Context(), remote, "connect", work))
		cluster.Pause(0)
		time.AfterFunc(1500*time.Millisecond, func() { cluster.Resume(0) })
		must(t, client.Do(t.Context(), oteltrace.Wrap(remote, provider), "a", work, client.NoWait(), client.WithTTL(time.Second)))
		if got := tree(spans.Ended(), trace.SpanID{}, ""); !strings.Contains(got, "raftlock.end=released") {
			t.Errorf("the trace of a lock that was released is\n%s", got)
		}
	})
}

// lateRenewals answers as after a wait for a leader: the new end seems to have passed.
type lateRenewals struct{ client.Client }

func (c lateRenewals) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	res, err := c.Client.Renew(ctx, req)
	if err == nil {
		res.Lock.ExpiresAt = time.Now()
	}
	return res, err
}

func TestSlowRenewalDoesNotEndTheSpanOfItsHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, spans := newProvider(t)
		handle, err := client.NewLockHandle(oteltrace.Wrap(lateRenewals{testcluster.New(t, 1).Client()}, provider), "a", "me")
		must(t, err)
		must(t, handle.Acquire(t.Context(), time.Minute, false))
		_ = handle.Renew(t.Context(), time.Second) // it cannot tell the new end
		time.Sleep(10 * time.Second)
		must(t, handle.Release(t.Context()))
		if got := tree(spans.Ended(), trace.SpanID{}, ""); !strings.Contains(got, "raftlock.end=released") {
			t.Errorf("the trace of a lock that was released is\n%s", got)
		}
	})
}

// TTLs are paused during an outage. So the renewal of a late grant can succeed after more than the TTL.
func TestRenewalThatWaitsForALeaderKeepsTheSpanOfItsHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, spans := newProvider(t)
		cluster := testcluster.New(t, 1)
		traced := oteltrace.Wrap(cluster.Client(), provider)
		res, err := traced.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: time.Second})
		must(t, err)
		cluster.Pause(0)
		time.AfterFunc(2*time.Second, func() { cluster.Resume(0) })
		_, err = traced.Renew(t.Context(), &client.RenewRequest{LockID: "a", ClientID: "me", Version: res.Lock.Version, NewTTL: time.Second})
		must(t, err)
		time.Sleep(time.Minute)
		if got := tree(spans.Ended(), trace.SpanID{}, ""); !strings.Contains(got, "raftlock.hold 3s") {
			t.Errorf("the trace of a lock that expired after 3 s is\n%s", got)
		}
	})
}

// untimed answers as a member that cannot tell how much of a new grant is left.
type untimed struct{ client.Client }

func (c untimed) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	res, err := c.Client.Acquire(ctx, req)
	if err == nil {
		res.Lock.ExpiresAt, res.Remaining = time.Now(), 0
	}
	return res, err
}

func TestDefaultTTLWithoutAKnownEndKeepsTheSpanOfItsHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, spans := newProvider(t)
		traced := oteltrace.Wrap(untimed{testcluster.New(t, 1).Client()}, provider)
		res, err := traced.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me"})
		must(t, err)
		time.Sleep(time.Second)
		_, err = traced.Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: "me", Version: res.Lock.Version})
		must(t, err)
		if got := tree(spans.Ended(), trace.SpanID{}, ""); !strings.Contains(got, "raftlock.end=released") {
			t.Errorf("the trace of a lock that was released is\n%s", got)
		}
	})
}

// Nobody releases the lock that records a job's success. It is meant to expire.
func TestOnceThatSucceedsHasNoSpanWithAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, spans := newProvider(t)
		traced := oteltrace.Wrap(testcluster.New(t, 1).Client(), provider)
		_, err := client.Once(t.Context(), traced, "job", time.Hour, func(context.Context, int64) error { return nil })
		must(t, err)
		must(t, traced.Close())
		for _, span := range spans.Ended() {
			if span.Status().Code == codes.Error {
				t.Errorf("%s has the error %q", span.Name(), span.Status().Description)
			}
		}
	})
}

func TestHoldHasTheNameAndClockOfTheTracedClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, _ := newProvider(t)
		cluster := testcluster.New(t, 1)
		named, err := client.Hold(t.Context(), oteltrace.Wrap(cluster.Node(0).Client(), provider), "a")
		must(t, err)
		if owner := named.Lock().OwnerID; !strings.HasSuffix(owner, "@n1") {
			t.Errorf("the owner %q does not name its instance", owner)
		}
		must(t, named.Release(t.Context()))

		ahead := cluster.Client()
		ahead.SkewRate(1e6)
		time.Sleep(time.Minute)
		ahead.SkewRate(0)
		traced := oteltrace.Wrap(ahead, provider)
		defer traced.Close()
		held, err := client.Hold(t.Context(), traced, "b", client.WithTTL(time.Second))
		must(t, err)
		ahead.Cut()
		time.Sleep(time.Second)
		if !errors.Is(held.Err(), client.ErrLockLost) {
			t.Errorf("after its TTL, the hold reports %v", held.Err())
		}
	})
}

func TestLostLockIsCountedBehindAnyWrapper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, _ := newProvider(t)
		cluster := testcluster.New(t, 1, testcluster.WithGRPC())
		cfg := cluster.ClientConfig()
		cfg.EnableMetrics = true
		locks, err := client.Dial(cfg)
		must(t, err)
		defer locks.Close()
		for i, inner := range []client.Client{locks, wrappers.Plain{Client: locks}, wrappers.Hide(locks)} {
			_ = client.Do(t.Context(), oteltrace.Wrap(inner, provider), "a", func(ctx context.Context, _ int64) error {
				<-ctx.Done()
				return nil
			}, client.WithMaxHold(time.Second))
			synctest.Wait()
			if lost := locks.GetMetrics().(metrics.ClientSource).Measured().LocksLost; lost != uint64(i+1) {
				t.Errorf("around %T, the count is %d, want %d", inner, lost, i+1)
			}
		}
	})
}

func TestBackgroundCallsStartNoTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, spans := newProvider(t)
		locks := oteltrace.Wrap(testcluster.New(t, 1).Client(), provider)
		ctx, stop := context.WithCancel(t.Context())
		time.AfterFunc(150*time.Second, stop)
		idle := func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil }
		var calls sync.WaitGroup
		calls.Go(func() { _ = client.Lead(ctx, locks, "leader", idle) })
		calls.Go(func() {
			_ = group.Spread(ctx, locks, "group", []string{"x"}, func(ctx context.Context, _ string, token int64) error { return idle(ctx, token) })
		})
		_ = schedule.Run(ctx, locks, "job", "* * * * *", func(ctx context.Context, _ time.Time, _ int64) error {
			ctx, span := provider.Tracer("test").Start(ctx, "run")
			defer span.End()
			return client.Do(ctx, locks, "a", func(context.Context, int64) error { return nil })
		})
		calls.Wait()
		traces := map[trace.TraceID]int{}
		for _, span := range spans.Ended() {
			traces[span.SpanContext().TraceID()]++
		}
		if sizes := slices.Collect(maps.Values(traces)); !slices.Equal(sizes, []int{3, 3}) {
			t.Errorf("want two runs, each with its wait and hold; got\n%s", tree(spans.Ended(), trace.SpanID{}, ""))
		}
	})
}
