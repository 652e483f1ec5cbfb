package mutex_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

func TestSetKeepsItsPositionWhileAnyCallerWaits(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		release := l.holdElsewhere("a")
		first := start(func() error { return p.Lock(l.within(time.Second), "a") })
		rival := start(func() error { return client.Do(l.Context(), l.Client(), "a", nothing) })
		second := start(func() error { return p.Lock(l.Context(), "a") })
		l.is("the first caller", <-first, client.ErrLockHeld)
		time.Sleep(soon)
		release()
		l.must(<-second)
		if n := p.machine.acquires.Load(); n != 1 || len(rival) > 0 {
			l.Errorf("%d acquires, and %d rivals have passed", n, len(rival))
		}
		l.must(p.Unlock(l.Context(), "a"))
		l.must(<-rival)
	})
}

// eachClient runs a test with a client in process, one with unary calls, and one with a stream.
func eachClient(t *testing.T, test func(lab, *testcluster.Client)) {
	for name, mode := range map[string]*client.StreamMode{"local": nil, "unary": new(client.StreamOff), "stream": new(client.StreamOn)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := lab{t, testcluster.New(t, 3, testcluster.WithGRPC())}
				locks, cfg := l.Client(), l.ClientConfig()
				if mode != nil {
					cfg.Stream = *mode
					locks = l.Dial(cfg)
				}
				l.must(client.Do(l.Context(), locks, "first", nothing))
				time.Sleep(soon)
				test(l, locks)
			})
		})
	}
}

func TestPositionOutlastsManyDeadlines(t *testing.T) {
	eachClient(t, func(l lab, locks *testcluster.Client) {
		set, release := mutex.New(locks), l.holdElsewhere("a")
		call := func() error { return set.Lock(l.within(time.Second), "a") }
		last := start(call)
		rival := start(func() error { return client.Do(l.Context(), l.Client(), "a", nothing) })
		for range 20 {
			time.Sleep(time.Second / 3)
			next := start(call)
			l.is("a caller", <-last, client.ErrLockHeld)
			last = next
		}
		release()
		if l.must(<-last); len(rival) > 0 {
			l.Error("the rival has passed")
		}
		l.must(set.Unlock(l.Context(), "a"))
		l.must(<-rival)
	})
}

func TestRequestOfAFrozenProcessEndsWithItsCallers(t *testing.T) {
	eachClient(t, func(l lab, locks *testcluster.Client) {
		defer l.holdElsewhere("a")()
		set := mutex.New(locks, mutex.WithWait(2*time.Second))
		start(func() error { return set.Do(l.within(time.Second), "a", nothing) })
		last := start(func() error { return set.Lock(l.Context(), "a") })
		time.Sleep(3 * time.Second / 2) // the request is repeated for the second caller
		locks.Pause()
		time.Sleep(3 * time.Second)
		if n := l.look("a").WaiterCount; n != 0 {
			l.Errorf("%d waiters are left", n)
		}
		locks.Resume()
		l.is("the last caller", <-last, client.ErrTimeout)
	})
}

// foreign hides the values of a context, as another implementation would ignore them.
type foreign struct {
	client.RaftLockClient
	requests chan string
}

func (f foreign) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	f.requests <- req.RequestID
	bare, cancel := context.WithCancel(context.Background())
	defer context.AfterFunc(ctx, cancel)()
	return f.RaftLockClient.Acquire(bare, req)
}

// The withdrawal of the first call could end the grant of a repeat.
func TestCallThatItsClientWithdrawsIsNotRepeated(t *testing.T) {
	bubble(t, func(l lab) {
		locks := foreign{l.Client(), make(chan string, 100)}
		set, release := mutex.New(locks), l.holdElsewhere("a")
		for i := range 4 {
			start(func() error { return set.Do(l.within(time.Duration(i+1)*time.Second), "a", nothing) })
			time.Sleep(time.Second / 2)
		}
		last := start(func() error { return set.Do(l.within(time.Minute), "a", nothing) })
		time.Sleep(10 * time.Second)
		release()
		if l.must(<-last); len(locks.requests) != 2 {
			l.Fatalf("%d acquires", len(locks.requests))
		}
		if first, second := <-locks.requests, <-locks.requests; first == second {
			l.Error("the RequestID was used again")
		}
	})
}

func TestLastCallerWithdrawsTheRequest(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		defer l.holdElsewhere("a")()
		l.is("Lock", p.Lock(l.within(time.Second), "a"), client.ErrLockHeld)
		if n := l.look("a").WaiterCount; n != 0 || p.Names() != 0 {
			l.Errorf("%d waiters and %d names are left", n, p.Names())
		}
	})
}

// In the backlog, the oldest caller always has less time left than a commit takes.
func TestKeptNameRecoversFromALongWait(t *testing.T) {
	bubble(t, func(l lab) {
		for i := range 3 {
			l.DelayDisk(i, 10*time.Millisecond, 0)
		}
		p := l.process(mutex.Keep(time.Second))
		time.AfterFunc(600*time.Millisecond, l.holdElsewhere("a"))
		served := offer(2*time.Second, time.Second/2000, 500*time.Millisecond, func(ctx context.Context) error { return p.Do(ctx, "a", nothing) })
		if served < 1800 {
			l.Errorf("%d of about 2000 calls are served", served)
		}
	})
}

// credential is a context value, and its own key.
type credential struct {
	identity string
	until    time.Time
}

func (l lab) as(identity string, valid time.Duration) context.Context {
	return context.WithValue(l.within(valid), credential{}, credential{identity, time.Now().Add(valid)})
}

// guarded checks the credential of each write, and puts its identity before the ClientID, as a member does.
type guarded struct{ *testcluster.Client }

func authorize[Req, Res any](ctx context.Context, req *Req, clientID *string, call func(context.Context, *Req) (*Res, error)) (*Res, error) {
	c, _ := ctx.Value(credential{}).(credential)
	if time.Now().After(c.until) {
		time.Sleep(3 * soon)
		return nil, client.ErrPermissionDenied
	}
	*clientID = c.identity + *clientID
	return call(ctx, req)
}

func (g guarded) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return authorize(ctx, req, &req.ClientID, g.Client.Acquire)
}

func (g guarded) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return authorize(ctx, req, &req.ClientID, g.Client.Renew)
}

func (g guarded) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return authorize(ctx, req, &req.ClientID, g.Client.Release)
}

func TestKeptGrantRenewsWithItsLatestCallersValues(t *testing.T) {
	bubble(t, func(l lab) {
		set := mutex.New(guarded{l.Client()}, mutex.Keep(time.Second), mutex.WithTTL(3*time.Second))
		for range 10 {
			l.must(set.Do(l.as("web", 2*time.Second), "a", lasting(time.Second)))
		}
		l.must(set.Close(l.Context()))
		l.wantHeld("a", false)
	})
}

func TestDeniedCallerFailsAlone(t *testing.T) {
	bubble(t, func(l lab) {
		set := mutex.New(guarded{l.Client()})
		denied := start(func() error { return set.Do(l.Context(), "a", nothing) })
		l.must(set.Do(l.as("web", time.Minute), "a", nothing))
		l.is("a caller without a credential", <-denied, client.ErrPermissionDenied)
		gone := start(func() error { return set.Do(l.within(2*soon), "a", nothing) })
		l.must(set.Do(l.as("web", time.Minute), "a", nothing))
		l.is("one that leaves before the denial", <-gone, client.ErrTimeout)
	})
}

func TestGrantOfAnotherIdentityIsRenewedAndReleased(t *testing.T) {
	bubble(t, func(l lab) {
		set, release := mutex.New(guarded{l.Client()}, mutex.WithTTL(3*time.Second)), l.holdElsewhere("a")
		ctx, cancel := context.WithCancel(l.as("web", time.Minute))
		first := start(func() error { return set.Do(ctx, "a", nothing) })
		second := start(func() error { return set.Do(l.as("batch", time.Minute), "a", lasting(5*time.Second)) })
		cancel()
		l.is("the first caller", <-first, context.Canceled)
		time.Sleep(5 * time.Second)
		release()
		l.must(<-second)
		l.wantHeld("a", false)
	})
}

func TestKeptGrantServesCallersOfAnyIdentity(t *testing.T) {
	bubble(t, func(l lab) {
		set := mutex.New(guarded{l.Client()}, mutex.Keep(time.Second), mutex.WithTTL(3*time.Second))
		for _, ctx := range []context.Context{l.as("web", time.Minute), l.as("batch", time.Minute), l.Context()} {
			l.must(set.Do(ctx, "a", lasting(5*time.Second)))
		}
		l.must(set.Close(l.Context()))
		l.wantHeld("a", false)
	})
}

// tenants gives each identity locks of its own.
type tenants struct{ *testcluster.Client }

func (t tenants) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return authorize(ctx, req, &req.LockID, t.Client.Acquire)
}

func (t tenants) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return authorize(ctx, req, &req.LockID, t.Client.Renew)
}

func (t tenants) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return authorize(ctx, req, &req.LockID, t.Client.Release)
}

func TestRenamedGrantServesOnlyCallersOfThatLock(t *testing.T) {
	for tenant, same := range map[string]bool{"x/": true, "y/": false} {
		bubble(t, func(l lab) {
			set, releaseX, releaseY := mutex.New(tenants{l.Client()}), l.holdElsewhere("x/a"), l.holdElsewhere("y/a")
			ctx, cancel := context.WithCancel(l.as("x/", time.Minute))
			first := start(func() error { return set.Do(ctx, "a", nothing) })
			second := start(func() error { return set.Do(l.as(tenant, time.Minute), "a", nothing) })
			rival := start(func() error { return client.Do(l.Context(), l.Client(), "x/a", lasting(time.Second)) })
			cancel()
			l.is("the first caller", <-first, context.Canceled)
			releaseX()
			time.Sleep(soon)
			if served := len(second) > 0; served != same {
				l.Errorf("the caller for %sa is served with x/a: %v", tenant, served)
			}
			releaseY()
			time.Sleep(time.Second)
			l.wantHeld("x/a", false)
			l.must(<-second)
			l.must(<-rival)
		})
	}
}

// sharded chooses the cluster by a context value.
type sharded struct{ *testcluster.Client }

type shardKey struct{}

func shardOf(ctx context.Context) client.Client { return ctx.Value(shardKey{}).(client.Client) }

func (sharded) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return shardOf(ctx).Acquire(ctx, req)
}

func (sharded) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return shardOf(ctx).Renew(ctx, req)
}

func (sharded) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return shardOf(ctx).Release(ctx, req)
}

func TestGrantServesOnlyCallersOfItsCluster(t *testing.T) {
	bubble(t, func(l lab) {
		here, there := l.Client(), testcluster.New(l.T, 1).Client()
		set, releaseHere := mutex.New(sharded{here}), l.holdElsewhere("a")
		heldThere, err := client.Hold(l.Context(), there, "a")
		l.must(err)
		ctx, cancel := context.WithCancel(context.WithValue(l.Context(), shardKey{}, here))
		first := start(func() error { return set.Do(ctx, "a", nothing) })
		second := start(func() error { return set.Do(context.WithValue(l.Context(), shardKey{}, there), "a", nothing) })
		cancel()
		l.is("the first caller", <-first, context.Canceled)
		releaseHere()
		time.Sleep(time.Second)
		if len(second) > 0 {
			l.Error("a caller has run beside the holder in its own cluster")
		}
		l.wantHeld("a", false)
		l.must(heldThere.Release(l.Context()))
		l.must(<-second)
	})
}

// In a backlog, the oldest caller has too little time left to verify a grant.
func TestBacklogBehindARenamingWrapperKeepsFinishingWork(t *testing.T) {
	for name, opts := range map[string][]mutex.Option{"deadline": nil, "WithWait": {mutex.WithWait(200 * time.Millisecond)}} {
		bubble(t, func(l lab) {
			const fsync, duration = 10 * time.Millisecond, 3 * time.Second
			set := mutex.New(tenants{l.Client()}, opts...)
			for i := range 3 {
				l.DelayDisk(i, fsync, 0)
			}
			var callers sync.WaitGroup
			var finished atomic.Int64
			for range duration / time.Millisecond {
				callers.Go(func() {
					ctx, cancel := context.WithTimeout(l.as("x/", time.Minute), 300*time.Millisecond)
					defer cancel()
					if set.Do(ctx, "a", lasting(fsync)) == nil {
						finished.Add(1)
					}
				})
				time.Sleep(time.Millisecond)
			}
			callers.Wait()
			if got, want := finished.Load(), int64(duration/(6*fsync)); got < want {
				l.Errorf("%s: %d uses have finished, want %d", name, got, want)
			}
		})
	}
}

type panicking struct{ client.RaftLockClient }

func (panicking) Acquire(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
	panic("broken")
}

func TestPanicOfTheClientReachesTheCaller(t *testing.T) {
	set := mutex.New(panicking{})
	defer set.Close(t.Context())
	defer func() {
		if got := recover(); got != "broken" || set.Names() != 0 {
			t.Errorf("recovered %v, and %d names are remembered", got, set.Names())
		}
	}()
	_ = set.Lock(t.Context(), "a")
}

func TestTryLockTellsAnOutageFromABusyLock(t *testing.T) {
	eachKind(t, func(l lab, p process) {
		release := l.holdElsewhere("a")
		waiter := start(func() error { return p.Do(l.Context(), "a", nothing) })
		if got, err := p.TryLock(l.Context(), "a"); got || err != nil {
			l.Errorf("a try behind a waiter: got %v, %v", got, err)
		}
		p.machine.Cut()
		var tries []<-chan error
		for _, name := range []string{"a", "a", "free", "free", "free"} {
			tries = append(tries, start(func() error { _, err := p.TryLock(l.within(2*time.Second), name); return err }))
		}
		for _, done := range tries {
			l.is("a try in an outage", <-done, client.ErrTimeout)
		}
		p.machine.Mend()
		release()
		l.must(<-waiter)
	})
}

func TestTryLockAsksBackFromAnotherRegion(t *testing.T) {
	for _, trip := range []time.Duration{80 * time.Millisecond, 140 * time.Millisecond} {
		for _, fromLeader := range []int{0, 2} {
			bubble(t, func(l lab) {
				leader := l.Leader()
				l.Delay(testcluster.Everyone, testcluster.Everyone, trip/2, 0)
				keeper, trier := mutex.New(l.ClientOn((leader+1)%3), mutex.Keep(time.Minute)), mutex.New(l.ClientOn((leader+fromLeader)%3))
				l.must(keeper.Do(l.Context(), "idle", nothing))
				l.must(keeper.Lock(l.Context(), "busy"))
				for name, want := range map[string]bool{"idle": true, "busy": false} {
					if got, err := trier.TryLock(l.Context(), name); got != want || err != nil {
						l.Errorf("%s, with round trips of %v: got %v, %v", name, trip, got, err)
					}
				}
				_ = trier.Unlock(l.Context(), "idle")
				l.must(keeper.Unlock(l.Context(), "busy"))
				l.must(keeper.Close(l.Context()))
			})
		}
	}
}

// slowRenewals makes the check of a grant that was requested for another caller take a second.
type slowRenewals struct{ client.Client }

func (c slowRenewals) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	if err := lasting(time.Second)(ctx, 0); err != nil {
		return nil, err
	}
	return c.Client.Renew(ctx, req)
}

func TestTimeoutBehindAWrapperKeepsTheOrder(t *testing.T) {
	bubble(t, func(l lab) {
		set, release := mutex.New(slowRenewals{l.Client()}), l.holdElsewhere("a")
		defer set.Close(l.Context())
		time.AfterFunc(2*time.Second, release)
		var served []int
		var calls []<-chan error
		// The first caller starts the request, and leaves. The second times out while it verifies the grant.
		for i, limit := range []time.Duration{time.Second, 2500 * time.Millisecond, time.Minute, time.Minute, time.Minute} {
			calls = append(calls, start(func() error {
				return set.Do(l.within(limit), "a", func(context.Context, int64) error {
					served = append(served, i)
					return nil
				})
			}))
		}
		for _, done := range calls {
			<-done
		}
		if !slices.Equal(served, []int{2, 3, 4}) {
			l.Errorf("the callers were served in the order %v", served)
		}
	})
}

func TestRequestNamesItsInstanceBehindAWrapper(t *testing.T) {
	bubble(t, func(l lab) {
		set := mutex.New(wrappers.Plain{Client: l.Node(0).Client()})
		defer set.Close(l.Context())
		l.must(set.Lock(l.Context(), "a"))
		if owner := l.look("a").OwnerID; diagnostics.InstanceIn(owner) == "" {
			l.Errorf("the owner is %q", owner)
		}
		l.must(set.Unlock(l.Context(), "a"))
	})
}
