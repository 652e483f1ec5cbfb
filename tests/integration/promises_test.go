package integration_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// What the locks guide and the guarantees promise to a caller of Do, at each kind of client.

func wantNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

func wantIs(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Errorf("got %v, want %v", err, target)
		}
	}
}

func mustHold(t *testing.T, cl client.RaftLockClient, lock string, opts ...client.HoldOption) *client.Held {
	t.Helper()
	held, err := client.Hold(t.Context(), cl, lock, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = held.Release(context.Background()) }) // the test may have ended it
	return held
}

func untilItEnds(ctx context.Context, _ int64) error {
	<-ctx.Done()
	return nil
}

func TestErrorsOfDoNameTheirCause(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		held := mustHold(t, cl, "busy", client.WithClientID("other"), client.WithMetadata(map[string]string{"city": "Zürich"}))
		if info := look(t, cl, "busy"); info.OwnerID != "other" || info.Metadata["city"] != "Zürich" {
			t.Errorf("the lock shows %+v", info)
		}
		short := client.WithWait(300 * time.Millisecond)
		cancelled, cancel := context.WithCancel(t.Context())
		time.AfterFunc(100*time.Millisecond, cancel)
		wantIs(t, client.Do(cancelled, cl, "busy", noWork), context.Canceled)
		wantIs(t, client.Do(limit(t, 300*time.Millisecond), cl, "busy", noWork), context.DeadlineExceeded, client.ErrLockHeld)
		wantIs(t, client.Do(t.Context(), cl, "busy", noWork, client.NoWait(), client.WithClientID("other")), client.ErrLockHeld)
		wantIs(t, client.Do(t.Context(), cl, "line\nbreak", noWork), client.ErrInvalidArgument)
		wantIs(t, client.Do(t.Context(), cl, "free", untilItEnds, client.WithMaxHold(100*time.Millisecond)), client.ErrMaxHold, client.ErrLockLost)
		set := mutex.New(cl, mutex.WithWait(300*time.Millisecond))
		defer set.Close(t.Context())
		for _, call := range []struct {
			err  error
			says string
		}{
			{client.Do(t.Context(), cl, "busy", noWork, short), "held by other"},
			{client.Do(t.Context(), cl, "a", noWork, client.And("busy"), short), `"busy"`},
			{client.Do(held.Context(), cl, "busy", noWork, short), "already holds"},
			{set.Do(t.Context(), "busy", noWork), "held by other"},
		} {
			if wantIs(t, call.err, client.ErrLockHeld, client.ErrTimeout); call.err != nil && !strings.Contains(call.err.Error(), call.says) {
				t.Errorf("%q does not say %s", call.err, call.says)
			}
		}
		time.Sleep(beat) // a withdrawal is made in the background
		if info := look(t, cl, "busy"); info.WaiterCount != 0 {
			t.Errorf("%d calls have stayed in the queue", info.WaiterCount)
		}
	})
}

func TestHolderAndWaitersOutlastAChangeOfLeader(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		const ttl = 2 * time.Second
		held := mustHold(t, cl, "a", client.WithTTL(ttl))
		var turns alone
		var order []int
		var waiters sync.WaitGroup
		leave := turns.enter(t, held.Token())
		for i, priority := range []int32{0, 1, 0, 1} {
			waiters.Go(func() {
				wantNoError(t, client.Do(t.Context(), cl, "a", func(_ context.Context, token int64) error {
					defer turns.enter(t, token)()
					order = append(order, i)
					return nil
				}, client.WithPriority(priority)))
			})
			time.Sleep(beat)
		}
		c.TransferLeadership(follower(c))
		time.Sleep(ttl + ttl/2)
		leave()
		wantNoError(t, held.Release(t.Context()))
		if waiters.Wait(); !slices.Equal(order, []int{1, 3, 0, 2}) {
			t.Errorf("the waiters are served in the order %v", order)
		}
	})
}

func TestHolderStopsInAnOutageAndAWaiterGoesOn(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		const ttl = time.Second
		held := mustHold(t, cl, "a", client.WithTTL(ttl))
		c.Partition()
		var waiter sync.WaitGroup
		waiter.Go(func() {
			wantNoError(t, client.Do(t.Context(), cl, "a", func(_ context.Context, token int64) error {
				if token <= held.Token() {
					t.Errorf("token %d follows %d", token, held.Token())
				}
				return nil
			}, client.WithWait(time.Minute)))
		})
		err := client.Do(t.Context(), cl, "b", noWork, client.WithWait(ttl))
		if wantIs(t, err, client.ErrTimeout); errors.Is(err, client.ErrLockHeld) {
			t.Errorf("an outage looks like a busy lock: %v", err)
		}
		wantIs(t, context.Cause(held.Context()), client.ErrLockLost)
		c.Heal()
		waiter.Wait()
	})
}

func TestKeptMutexMakesWayForAnotherProcess(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		set := mutex.New(cl, mutex.Keep(time.Minute))
		defer set.Close(t.Context())
		tokens := map[int64]bool{}
		for range 2 {
			wantNoError(t, set.Do(t.Context(), "a", func(_ context.Context, token int64) error {
				tokens[token] = true
				return nil
			}))
		}
		if len(tokens) != 1 {
			t.Errorf("two uses have the tokens %v", tokens)
		}
		wantNoError(t, client.Do(t.Context(), c.Client(), "a", noWork, client.WithWait(time.Second)))
	})
}

func TestPermitsLimitTheHolders(t *testing.T) {
	eachPlace(t, func(t *testing.T, _ *testcluster.Cluster, cl client.Client) {
		two := mustHold(t, cl, "a", client.Permits(2, 3))
		mustHold(t, cl, "a", client.Permits(1, 3))
		wantIs(t, client.Do(t.Context(), cl, "a", noWork, client.Permits(1, 3), client.NoWait()), client.ErrLockHeld)
		wantNoError(t, two.Release(t.Context()))
		wantNoError(t, client.Do(t.Context(), cl, "a", noWork, client.Permits(2, 3), client.NoWait()))
	})
}

// unheard is a client whose renewals get lost.
type unheard struct{ client.Client }

func (unheard) Renew(ctx context.Context, _ *client.RenewRequest) (*client.RenewResult, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestHolderIsToldFirstAndThenRejected(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		old := mustHold(t, unheard{cl}, "a", client.WithTTL(time.Second))
		told := make(chan time.Time, 1)
		context.AfterFunc(old.Context(), func() { told <- time.Now() })
		next := mustHold(t, c.Client(), "a")
		if now := time.Now(); !(<-told).Before(now) || next.Token() <= old.Token() {
			t.Errorf("the old holder is told too late, or token %d follows %d", next.Token(), old.Token())
		}
		wantIs(t, old.Err(), client.ErrLockLost)
		stale := old.Lock() // what a frozen process would go on with
		_, err := cl.Renew(t.Context(), &client.RenewRequest{LockID: "a", ClientID: stale.OwnerID, Version: stale.Version, NewTTL: time.Minute})
		wantIs(t, err, client.ErrNotLockOwner)
		_, err = cl.Release(t.Context(), releaseOf(stale))
		wantIs(t, err, client.ErrNotLockOwner)
	})
}

func TestHoldOutlastsItsContextAndAnOutageOfAQuarterTTL(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		const ttl = 2 * time.Second
		held, err := client.Hold(limit(t, beat), cl, "a", client.WithTTL(ttl))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(ttl/3 - beat) // a renewal is about to be due
		leaderlessFor(c, ttl/4-2*election)
		c.Heal()
		time.Sleep(ttl)
		wantNoError(t, held.Release(t.Context()))
	})
}

func TestWorkThatFailsGivesItsLockBack(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		func() {
			defer func() { wantIs(t, recover().(error), io.EOF) }()
			wantNoError(t, client.Do(t.Context(), cl, "a", func(context.Context, int64) error { panic(io.EOF) }))
		}()
		wantFree(t, c.Client(), "a")
		results := []error{io.EOF, client.Permanent(io.ErrClosedPipe)}
		wantIs(t, client.Lead(t.Context(), cl, "a", func(context.Context, int64) (err error) {
			err, results = results[0], results[1:]
			return err
		}), io.ErrClosedPipe)
		wantFree(t, c.Client(), "a")
	})
}

func TestReaderQueuesBehindAWaitingWriter(t *testing.T) {
	eachPlace(t, func(t *testing.T, _ *testcluster.Cluster, cl client.Client) {
		reader := mustHold(t, cl, "a", client.Shared())
		wantNoError(t, client.Do(t.Context(), cl, "a", noWork, client.Shared(), client.NoWait()))
		var writer sync.WaitGroup
		writer.Go(func() { wantNoError(t, client.Do(t.Context(), cl, "a", noWork)) })
		time.Sleep(beat)
		wantIs(t, client.Do(t.Context(), cl, "a", noWork, client.Shared(), client.NoWait()), client.ErrLockHeld)
		wantNoError(t, reader.Release(t.Context()))
		writer.Wait()
	})
}

func TestEmbeddedClientIgnoresMetadata(t *testing.T) {
	for _, p := range allPlaces(t) {
		if isEmbedded := !strings.HasPrefix(p.name, "remote") && p.name != balanced; !isEmbedded {
			continue
		}
		runAt(t, p, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
			distant(c)
			timeOfHold(t, cl, "warm-up")
			timeWith := func(ctx context.Context) time.Duration {
				least := time.Hour
				for range 3 { // an instance's own traffic may be in the way of one
					begun := time.Now()
					wantNoError(t, client.Do(ctx, cl, "a", noWork))
					least = min(least, time.Since(begun))
				}
				return least
			}
			plain := timeWith(t.Context())
			for _, header := range [][]string{
				{"authorization", "Bearer of an end user"}, {"x-city", "Zürich"}, {"connection", "keep-alive"},
				{"raftlock-cluster", "another"}, {"traceparent", "Zürich"},
			} {
				within(t, "the time with "+header[0], timeWith(metadata.AppendToOutgoingContext(t.Context(), header...)), plain, plain)
			}
			ctx := metadata.AppendToOutgoingContext(t.Context(), "x-city", "Zürich")
			held := mustHold(t, cl, "a")
			_, err := cl.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"})
			wantNoError(t, err)
			waiting, cancel := context.WithCancel(ctx)
			time.AfterFunc(beat, cancel)
			wantIs(t, client.Do(waiting, cl, "a", noWork), context.Canceled)
			time.Sleep(beat)
			if n := look(t, cl, "a").WaiterCount; n != 0 {
				t.Error("the cancelled wait is not withdrawn")
			}
			wantNoError(t, held.Release(ctx))
		})
	}
}
