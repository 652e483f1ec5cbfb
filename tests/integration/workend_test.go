package integration_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// The rule by which all work ends. tests/pairs has it for whole services.

type body = func(context.Context) error

// underLock are the ways to run a function under a lock that is no run.
func underLock(cl client.Client) map[string]func(ctx context.Context, lock string, fn body) error {
	return map[string]func(context.Context, string, body) error{
		"Do": func(ctx context.Context, lock string, fn body) error { return client.Do(ctx, cl, lock, withToken(fn)) },
		"Lead": func(ctx context.Context, lock string, fn body) error {
			return client.Lead(ctx, cl, lock, withToken(fn))
		},
		"mutex": func(ctx context.Context, lock string, fn body) error {
			return mutex.New(cl).Do(ctx, lock, withToken(fn))
		},
		"DoWithLock": func(ctx context.Context, lock string, fn body) error {
			return client.DoWithLock(ctx, cl, lock, "me", time.Minute, fn)
		},
		"RunWithLock": func(ctx context.Context, lock string, fn body) error {
			return client.RunWithLock(ctx, cl, lock, "me", time.Minute, time.Second, fn)
		},
	}
}

func withToken(fn body) func(context.Context, int64) error {
	return func(ctx context.Context, _ int64) error { return fn(ctx) }
}

// workFor gives up when its context ends.
func workFor(d time.Duration) body {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return ctx.Err()
	}
}

// stopsIn needs d after its context has ended.
func stopsIn(d time.Duration) body {
	return func(ctx context.Context) error {
		<-ctx.Done()
		time.Sleep(d)
		return nil
	}
}

func callOnce(ctx context.Context, cl client.Client, name string, fn body) error {
	_, err := client.Once(ctx, cl, name, time.Hour, withToken(fn))
	return err
}

func callJob(ctx context.Context, cl client.Client, fn body, opts ...schedule.Option) error {
	return schedule.Run(ctx, cl, "job", "@every 1s", func(ctx context.Context, _ time.Time, _ int64) error { return fn(ctx) }, opts...)
}

// tasks returns a group that the end of the test waits for.
func tasks(t *testing.T) *sync.WaitGroup {
	all := new(sync.WaitGroup)
	t.Cleanup(all.Wait)
	return all
}

func wantTakes(t *testing.T, what string, want time.Duration, do func()) {
	t.Helper()
	begun := time.Now()
	do()
	if took := time.Since(begun); (took - want).Abs() > time.Second/2 {
		t.Errorf("%s has taken %v, want %v", what, took, want)
	}
}

// withWarnings runs a test with a remote client, and the warnings that it logs.
func withWarnings(t *testing.T, test func(*testing.T, *testcluster.Cluster, client.Client, *testlog.Buffer)) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cfg, log := c.ClientConfig(), new(testlog.Buffer)
		cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		test(t, c, c.Dial(cfg), log)
	}, testcluster.WithGRPC())
}

func TestCloseWaitsForWorkThatWasToldToStop(t *testing.T) {
	eachPlaceIdling(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		closeClient, all := closer(t, cl), tasks(t)
		ctx, sigterm := context.WithCancel(t.Context())
		takes := callctx.ReleaseWait
		for way, call := range underLock(cl) {
			takes += time.Second // so that none is covered by the others
			work := stopsIn(takes)
			all.Go(func() { wantNoError(t, call(ctx, way, work)) })
		}
		time.Sleep(time.Second)
		sigterm()
		wantTakes(t, "Close", takes, closeClient)
		for way := range underLock(cl) {
			wantFree(t, c.Client(), way)
		}
	})
}

func TestLockStaysHeldAroundWorkInAnotherGoroutine(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cl, all := c.Client(), tasks(t)
		for way, call := range underLock(cl) {
			for inner, start := range map[string]body{
				"Once":  func(ctx context.Context) error { return callOnce(ctx, cl, "once/"+way, workFor(6*time.Second)) },
				"mutex": func(ctx context.Context) error { return underLock(cl)["mutex"](ctx, "inner", stopsIn(5*time.Second)) },
			} {
				ctx, sigterm := context.WithCancel(t.Context())
				time.AfterFunc(time.Second, sigterm)
				wantTakes(t, way+" around "+inner, 6*time.Second, func() {
					wantNoError(t, call(ctx, "outer", func(ctx context.Context) error {
						all.Go(func() { wantNoError(t, start(ctx)) })
						return stopsIn(0)(ctx)
					}))
				})
			}
		}
	})
}

func TestLostLockEndsARunInsideItAlsoWhileItDrains(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cl, all := c.Client(), tasks(t)
		for way, call := range underLock(cl) {
			for _, isStopping := range []bool{false, true} {
				ctx, sigterm := context.WithCancel(t.Context())
				runs := make(chan context.Context, 1)
				all.Go(func() {
					_ = call(ctx, "outer", func(ctx context.Context) error {
						return client.Do(ctx, cl, "between", withToken(func(ctx context.Context) error {
							return callJob(ctx, cl, func(ctx context.Context) error { runs <- ctx; return workFor(time.Hour)(ctx) },
								schedule.WithDrain(5*time.Minute), schedule.OnError(func(time.Time, error) {}))
						}))
					})
				})
				run := <-runs
				if isStopping {
					sigterm()
				}
				time.Sleep(time.Second)
				wantNoError(t, run.Err())
				if c.Expire("outer"); !errors.Is(context.Cause(run), client.ErrLockLost) {
					t.Errorf("under %s, stopping %t: the cause of the run is %v", way, isStopping, context.Cause(run))
				}
				sigterm()
				all.Wait()
			}
		}
	})
}

func TestDetachedRunOutlivesItsLockAndStillDrains(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cl, all := c.Client(), tasks(t)
		for way, call := range underLock(cl) {
			for _, isLost := range []bool{false, true} {
				outer, sigterm := context.WithCancel(t.Context())
				var cancelTask context.CancelFunc
				wantTakes(t, way, time.Second, func() {
					_ = call(outer, "outer", func(ctx context.Context) error {
						ctx, cancelTask = context.WithCancel(context.WithoutCancel(ctx))
						all.Go(func() { wantNoError(t, callOnce(ctx, cl, time.Now().String(), workFor(5*time.Second))) })
						if time.Sleep(time.Second); isLost {
							c.Expire("outer")
						}
						sigterm()
						return nil
					})
				})
				time.Sleep(2 * time.Second)
				cancelTask()
				all.Wait()
			}
		}
	})
}

func TestLossEndsARunWhoseContextWasMergedByHand(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		time.AfterFunc(time.Second, func() { c.Expire("outer") })
		wantTakes(t, "the run", time.Second, func() {
			wantIs(t, client.Do(t.Context(), cl, "outer", withToken(func(held context.Context) error {
				merged, cancel := context.WithCancel(context.WithoutCancel(held))
				defer context.AfterFunc(held, func() { time.Sleep(time.Millisecond); cancel() })()
				return callOnce(merged, cl, "once", workFor(time.Hour))
			})), client.ErrLockLost)
		})
	})
}

func TestWorkAroundARunSharesItsTime(t *testing.T) {
	withWarnings(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client, log *testlog.Buffer) {
		ctx, sigterm := context.WithCancel(t.Context())
		begun := make(chan struct{})
		tasks(t).Go(func() {
			_ = group.Spread(ctx, cl, "shop", []string{"a"}, func(ctx context.Context, _ string, _ int64) error {
				_ = callJob(ctx, cl, func(ctx context.Context) error {
					close(begun)
					time.Sleep(time.Second)
					return callOnce(ctx, cl, "part", workFor(44*time.Second)) // it begins during the Close
				}, schedule.WithDrain(time.Minute), schedule.OnWarning(func(string) {}))
				return stopsIn(10 * time.Second)(ctx)
			})
		})
		<-begun
		sigterm()
		wantTakes(t, "Close", 55*time.Second, func() { wantNoError(t, cl.Close()) })
		if wantFree(t, c.Client(), "shop:group:item:a"); log.String() != "" {
			t.Errorf("the log is %s", log)
		}
	})
}

func TestOneWarningNamesWorkThatRunsOutOfTime(t *testing.T) {
	hang := stopsIn(time.Minute)
	for name, test := range map[string]struct {
		call  func(context.Context, client.Client) error
		takes time.Duration
		names string
	}{
		"Do in Lead": {func(ctx context.Context, cl client.Client) error {
			return underLock(cl)["Lead"](ctx, "outer", func(ctx context.Context) error { return underLock(cl)["Do"](ctx, "inner", hang) })
		}, 20 * time.Second, `lock="inner, outer"`},
		"Lead long after a run with more time": {func(ctx context.Context, cl client.Client) error {
			return underLock(cl)["Lead"](ctx, "outer", func(ctx context.Context) error {
				removed, remove := context.WithCancel(ctx)
				defer remove()
				_ = callJob(removed, cl, func(context.Context) error { remove(); return workFor(time.Second)(ctx) }, schedule.WithDrain(time.Hour))
				return hang(ctx)
			})
		}, 20 * time.Second, "lock=outer"},
		"Once that hangs": {func(ctx context.Context, cl client.Client) error {
			return callOnce(ctx, cl, "once", hang)
		}, 23 * time.Second, "lock=once"},
		"Once that is long": {func(ctx context.Context, cl client.Client) error {
			return callOnce(ctx, cl, "once", workFor(time.Hour))
		}, 20 * time.Second, "lock=once"},
		"Once in a job in Lead": {func(ctx context.Context, cl client.Client) error {
			return underLock(cl)["Lead"](ctx, "outer", func(ctx context.Context) error {
				return callJob(ctx, cl, func(ctx context.Context) error { return callOnce(ctx, cl, "once", hang) })
			})
		}, 23 * time.Second, "job=job"},
		"a job with a short time": {func(ctx context.Context, cl client.Client) error {
			return callJob(ctx, cl, hang, schedule.WithDrain(5*time.Second))
		}, 8 * time.Second, "job=job"},
		"a job without time": {func(ctx context.Context, cl client.Client) error {
			return callJob(ctx, cl, hang, schedule.WithDrain(0))
		}, 3 * time.Second, "lock=job"},
	} {
		t.Run(name, func(t *testing.T) {
			withWarnings(t, func(t *testing.T, _ *testcluster.Cluster, cl client.Client, log *testlog.Buffer) {
				ctx, sigterm := context.WithCancel(t.Context())
				tasks(t).Go(func() { _ = test.call(ctx, cl) })
				time.Sleep(3 * time.Second)
				sigterm()
				wantTakes(t, "Close", test.takes, func() { wantNoError(t, cl.Close()) })
				if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), test.names) {
					t.Errorf("the log is %s", log)
				}
			})
		})
	}
}

func TestHungWorkInAnotherGoroutineDelaysAResignationOnlyForItsTime(t *testing.T) {
	withWarnings(t, func(t *testing.T, _ *testcluster.Cluster, cl client.Client, log *testlog.Buffer) {
		ctx, stop := context.WithCancel(t.Context())
		all, election, terms := tasks(t), group.NewElection(cl, "leader"), make(chan struct{})
		defer stop()
		start := make(chan context.Context, 2)
		all.Go(func() { _ = underLock(cl)["Do"](<-start, "inner", stopsIn(time.Minute)) })
		all.Go(func() {
			_ = election.Run(ctx, withToken(func(ctx context.Context) error {
				start <- ctx
				terms <- struct{}{}
				return stopsIn(15 * time.Second)(ctx) // both share the time
			}))
		})
		<-terms
		time.Sleep(time.Second)
		election.Resign()
		wantTakes(t, "the hand-over", callctx.DefaultDrain, func() { <-terms })
		if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), "lock=inner") {
			t.Errorf("the log is %s", log)
		}
	})
}
