package integration_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// What happens to new grants while Close waits for earlier work.

// closer returns what closes a client of Dial. For any other, that is the step of its member's Close which waits for work.
func closer(t *testing.T, cl client.Client) func() {
	if isDialled(cl) {
		return func() { _ = cl.Close() } // always nil
	}
	probe := mustHold(t, cl, "probe")
	wantNoError(t, probe.Release(t.Context()))
	return func() { callctx.ReleasesOf(probe.Context()).Await(nil) }
}

func isDialled(cl client.Client) bool {
	_, dialled := cl.(interface{ IsClosed() bool })
	return dialled
}

// windUp starts work that was told to stop, and that calls cleanUp after a second. Close waits for it.
func windUp(t *testing.T, cl client.Client, cleanUp func(context.Context, int64) error) {
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		wantNoError(t, client.Do(ctx, cl, "due", func(ctx context.Context, token int64) error {
			stop()
			time.Sleep(time.Second)
			return cleanUp(context.WithoutCancel(ctx), token)
		}))
	}()
	<-ctx.Done()
}

func TestGrantDuringCloseIsGivenBack(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		ways := map[string]func(lock string) error{
			"Do":    func(lock string) error { return client.Do(t.Context(), cl, lock, noWork) },
			"Lead":  func(lock string) error { return client.Lead(t.Context(), cl, lock, noWork) },
			"mutex": func(lock string) error { return mutex.New(cl).Do(t.Context(), lock, noWork) },
			"Hold": func(lock string) error {
				held, err := client.Hold(t.Context(), cl, lock)
				if err == nil {
					return held.Release(t.Context())
				}
				return err
			},
			"RunWithLock": func(lock string) error {
				return client.RunWithLock(t.Context(), cl, lock, "me", time.Minute, time.Second, func(context.Context) error { return nil })
			},
		}
		if isDialled(cl) { // in process, it goes on
			ways["Acquire"] = func(lock string) error {
				_, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "me", RequestID: "r", Wait: true})
				return err
			}
		}
		var calls sync.WaitGroup
		var held []*client.Lock
		for way, take := range ways {
			held = append(held, hold(t, c.Client(), way, "other"))
			calls.Go(func() {
				if err := take(way); !errors.Is(err, client.ErrClientClosed) {
					t.Errorf("%s returns %v", way, err)
				}
			})
		}
		time.Sleep(beat)
		windUp(t, cl, noWork)
		calls.Go(closer(t, cl))
		time.Sleep(beat)
		for _, lock := range held {
			give(t, c.Client(), lock)
		}
		time.Sleep(beat)
		for way, take := range ways {
			wantFree(t, c.Client(), way)
			wantIs(t, take(way), client.ErrClientClosed) // and a call that begins now
			time.Sleep(beat)
			wantFree(t, c.Client(), way)
		}
		calls.Wait()
	})
}

func TestPlainWaitEndsWhenTheCloseOfARemoteClientBegins(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		cl := streaming(t, remote(t, c, nil, 0, 1, 2))
		lock := hold(t, c.Client(), "a", "other")
		wait := waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "me"})
		time.Sleep(time.Second)
		windUp(t, cl, noWork)
		go cl.Close()
		wantIs(t, ended(t, wait, 0).Err, client.ErrClientClosed)
		give(t, c.Client(), lock)
		time.Sleep(2*time.Second + late) // a grant that nobody has heard of lasts that long
		wantFree(t, c.Client(), "a")
	}, testcluster.WithGRPC())
}

func TestKeptMutexIsNotHandedOnDuringClose(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		set := mutex.New(cl, mutex.Keep(time.Minute), mutex.WithTurn(time.Minute))
		var calls sync.WaitGroup
		wantNoError(t, set.Do(t.Context(), "a", func(context.Context, int64) error {
			calls.Go(func() { wantIs(t, set.Do(t.Context(), "a", noWork), client.ErrClientClosed) })
			windUp(t, cl, noWork)
			calls.Go(closer(t, cl))
			time.Sleep(beat)
			return nil
		}))
		calls.Wait()
		wantFree(t, c.Client(), "a")
	})
}

func TestWorkThatCloseWaitsForMayTakeLocks(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		takeMore := func(ctx context.Context, _ int64) error {
			res, err := cl.Acquire(ctx, &client.AcquireRequest{LockID: "plain", ClientID: "me", Wait: true})
			if err != nil {
				return err
			}
			give(t, cl, res.Lock)
			return client.Do(ctx, cl, "nested", func(ctx context.Context, _ int64) error { return mutex.New(cl).Do(ctx, "inner", noWork) })
		}
		runs := make(chan struct{})
		go func() {
			_, err := client.Once(t.Context(), cl, "job", time.Hour, func(ctx context.Context, token int64) error {
				close(runs)
				time.Sleep(time.Second / 2)
				inPool := takeMore(context.Background(), 0) // as a pool of workers would
				return errors.Join(inPool, takeMore(ctx, token))
			})
			wantNoError(t, err)
		}()
		<-runs
		windUp(t, cl, takeMore)
		closer(t, cl)()
		for _, lock := range []string{"job", "due", "plain", "nested", "inner"} {
			wantFree(t, c.Client(), lock)
		}
	})
}

func TestHolderOfAMutexMayTakeLocksDuringClose(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		set := mutex.New(cl)
		ctx, stop := context.WithCancel(t.Context())
		wantNoError(t, set.Lock(ctx, "a"))
		work, _, _ := set.Holder("a")
		stop()
		var cleanUp sync.WaitGroup
		cleanUp.Go(func() {
			time.Sleep(time.Second)
			wantNoError(t, client.Do(context.WithoutCancel(work), cl, "b", noWork))
			wantNoError(t, set.Unlock(t.Context(), "a"))
		})
		closer(t, cl)()
		cleanUp.Wait()
		wantFree(t, c.Client(), "a")
		wantFree(t, c.Client(), "b")
	})
}

// workers are the ways to run a function under a lock.
func workers(ctx context.Context, cl client.Client) map[string]func(lock string, work func()) error {
	return map[string]func(string, func()) error{
		"Do": func(lock string, work func()) error {
			return client.Do(ctx, cl, lock, func(context.Context, int64) error { work(); return nil })
		},
		"mutex": func(lock string, work func()) error {
			return mutex.New(cl).Do(ctx, lock, func(context.Context, int64) error { work(); return nil })
		},
		"DoWithLock": func(lock string, work func()) error {
			return client.DoWithLock(ctx, cl, lock, "me", time.Minute, func(context.Context) error { work(); return nil })
		},
		"RunWithLock": func(lock string, work func()) error {
			return client.RunWithLock(ctx, cl, lock, "me", time.Minute, time.Second, func(context.Context) error { work(); return nil })
		},
	}
}

func TestCloseWaitsForShortWorkThatWasNotToldToStop(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		closeClient := closer(t, cl)
		var calls sync.WaitGroup
		defer calls.Wait()
		takes := 3 * time.Second / 2
		for way, do := range workers(t.Context(), cl) {
			takes += time.Second / 4 // so that none is covered by the others
			d := takes
			calls.Go(func() { wantNoError(t, do(way, func() { time.Sleep(d) })) })
		}
		time.Sleep(time.Second / 2)
		begun := time.Now()
		closeClient()
		if took := time.Since(begun); took > takes {
			t.Errorf("Close has taken %v, and the work only %v", took, takes)
		}
		for way := range workers(t.Context(), cl) {
			wantFree(t, c.Client(), way)
		}
	})
}

func TestCloseWaitsThreeSecondsForLongWorkAndNotForALeader(t *testing.T) {
	for way, want := range map[string]time.Duration{"Do": callctx.ReleaseWait, "Lead": 0} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			cl := remote(t, c, nil, 0, 1, 2)
			ctx, stop := context.WithCancel(t.Context())
			var call sync.WaitGroup
			defer call.Wait()
			defer stop()
			run := client.Do
			if way == "Lead" {
				run = client.Lead
			}
			call.Go(func() { _ = run(ctx, cl, "a", func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil }) })
			time.Sleep(time.Second)
			begun := time.Now()
			wantNoError(t, cl.Close())
			if took := time.Since(begun); took < want || took > want+beat {
				t.Errorf("beside %s, Close has taken %v, want %v", way, took, want)
			}
		}, testcluster.WithGRPC())
	}
}

func TestCloseOfANodeWaitsForShortWork(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		closing := (c.Leader() + 1) % 3
		node := c.Node(closing)
		var call sync.WaitGroup
		defer call.Wait()
		call.Go(func() {
			wantNoError(t, workers(t.Context(), c.ClientOn(closing))["Do"]("a", func() { time.Sleep(2 * time.Second) }))
		})
		time.Sleep(time.Second)
		wantNoError(t, node.Close())
		c.Crash(closing) // so the test cluster expects its end
		wantFree(t, c.ClientOn(c.Leader()), "a")
	})
}
