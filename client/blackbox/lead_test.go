package blackbox_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

const shortTTL = 3 * time.Second

var errWork = errors.New("the work has failed")

// term is one call of a function under a lock. The test says when it returns, and what.
type term struct {
	ctx    context.Context
	token  int64
	result chan<- error
}

// instance runs Lead or Once beside the test.
type instance struct {
	t      *testing.T
	terms  chan term
	ended  chan error
	ran    bool // what Once returned; read it after ended
	cancel context.CancelFunc
}

func start(t *testing.T, call func(ctx context.Context, in *instance) error) *instance {
	ctx, cancel := context.WithCancel(t.Context())
	in := &instance{t: t, terms: make(chan term, 10), ended: make(chan error, 1), cancel: cancel}
	go func() { in.ended <- call(ctx, in) }()
	synctest.Wait()
	return in
}

func startLead(t *testing.T, c client.RaftLockClient) *instance {
	return start(t, func(ctx context.Context, in *instance) error {
		return client.Lead(ctx, c, "a", in.work, client.WithTTL(shortTTL))
	})
}

// work ignores its context.
func (in *instance) work(ctx context.Context, token int64) error {
	result := make(chan error)
	in.terms <- term{ctx, token, result}
	select {
	case err := <-result:
		return err
	case <-in.t.Context().Done():
		return nil
	}
}

// works waits until the function is called.
func (in *instance) works() term {
	in.t.Helper()
	select {
	case term := <-in.terms:
		return term
	case err := <-in.ended:
		in.t.Fatalf("the call has returned %v, and its function was not called", err)
	case <-time.After(time.Minute):
		in.t.Fatal("the function was not called within a minute")
	}
	return term{}
}

// waits fails the test if the function is called, or the call returns, within d.
func (in *instance) waits(d time.Duration) {
	in.t.Helper()
	select {
	case term := <-in.terms:
		in.t.Fatalf("the function was called with token %d", term.token)
	case err := <-in.ended:
		in.t.Fatalf("the call has returned %v", err)
	case <-time.After(d):
	}
}

// returns waits for the end of the call.
func (in *instance) returns() error {
	in.t.Helper()
	select {
	case term := <-in.terms:
		in.t.Fatalf("the function was called with token %d", term.token)
	case err := <-in.ended:
		return err
	case <-time.After(time.Minute):
		in.t.Fatal("the call has not returned within a minute")
	}
	return nil
}

// force releases a lock in the name of its holder.
func force(t *testing.T, c client.RaftLockClient, lock string) {
	t.Helper()
	held := info(t, c, lock)
	if _, err := c.Release(t.Context(), &client.ReleaseRequest{LockID: lock, ClientID: held.OwnerID, Version: held.Version}); err != nil {
		t.Fatalf("release %s by force: %v", lock, err)
	}
}

func TestLeadReturnsNilOrAPermanentError(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		for _, want := range []error{nil, client.Permanent(errWork), fmt.Errorf("wrapped: %w", schedule.Permanent(errWork))} {
			in := startLead(t, c.Client())
			term := in.works()
			equal(t, "the token", term.token, info(t, c.Client(), "a").Version)
			term.result <- want
			equal(t, "the result", in.returns(), want)
			isFree(t, c.Client(), "a")
		}
	})
}

func TestLeadLetsAnotherGoFirstAfterAnError(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		first := startLead(t, c.Client())
		term := first.works()
		second := startLead(t, c.Client())
		second.waits(time.Second)
		term.result <- errWork
		term = second.works()
		first.waits(10 * time.Second)
		term.result <- client.ErrInvalidArgument // of some call of the work, so it is not Lead's own
		term = first.works()
		first.cancel()
		term.result <- errWork
		equal(t, "the result after the cancellation", first.returns(), errWork)
		second.works().result <- nil
		equal(t, "the result", second.returns(), nil)
	})
}

func TestLeadBacksOffAndLogsWhileItsWorkFails(t *testing.T) {
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(2*time.Minute, cancel)
		calls := 0
		err := client.Lead(ctx, locks, "a", func(context.Context, int64) error { calls++; return errWork })
		is(t, "the result", err, context.Canceled)
		if lines := strings.Count(log.String(), "\n"); calls < 24 || calls > 56 || lines != 6 {
			t.Errorf("%d calls and %d lines in two minutes", calls, lines)
		}
		wrappers.WantRecord(t, log, "level=WARN", "lock=a", errWork.Error())
	})
}

func TestLeadSaysWhenItsDeadlineEndsIt(t *testing.T) {
	idle := func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil }
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		equal(t, "work that ends in time", client.Lead(ctx, locks, "a", nothing), nil)
		time.AfterFunc(time.Second, cancel)
		equal(t, "a cancellation before the deadline", client.Lead(ctx, locks, "a", idle), nil)
		equal(t, "the log", log.String(), "")

		ctx, cancel = context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		var candidates sync.WaitGroup
		for range 2 { // the leader, and its standby
			candidates.Go(func() { _ = client.Lead(ctx, locks, "a", idle) })
		}
		candidates.Wait()
		equal(t, "the warnings", strings.Count(log.String(), "at the deadline of its context"), 2)
	})
}

func TestLeadAfterALoss(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		in := startLead(t, c.Client())
		term := in.works()
		for range 3 {
			force(t, c.Client(), "a")
			<-term.ctx.Done()
			is(t, "the cause", context.Cause(term.ctx), client.ErrLockLost)
			term.result <- errWork
			next := in.works()
			if next.token <= term.token || next.ctx.Err() != nil {
				t.Fatalf("after token %d it leads with %d, and a context that says %v", term.token, next.token, next.ctx.Err())
			}
			term = next
		}
		term.result <- nil
		equal(t, "the result", in.returns(), nil)
	})
}

// The machine sleeps, so no timer has fired when the work returns.
func TestLeadWhoseWorkReturnsAtTheLoss(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		in := startLead(t, cl)
		first := in.works()
		cl.Pause()
		time.Sleep(2 * shortTTL)
		cl.Wake()
		first.result <- nil
		in.works().result <- client.Permanent(errWork)
		is(t, "the result", in.returns(), errWork)
	})
}

func TestLeadWhoseWorkIgnoresItsContext(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		one := startLead(t, cl)
		old := one.works()
		two := startLead(t, c.Client())
		cl.Cut()
		next := two.works()
		if next.token <= old.token || old.ctx.Err() == nil {
			t.Errorf("token %d follows %d, whose context says %v", next.token, old.token, old.ctx.Err())
		}
		cl.Mend()
		next.result <- nil
		equal(t, "the result", two.returns(), nil)
		one.waits(3 * shortTTL) // although the lock is free
		old.result <- nil
		one.works().result <- nil
		equal(t, "the result", one.returns(), nil)
	})
}

func TestLeadReleasesAfterItsWork(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		one := startLead(t, c.Client())
		term := one.works()
		two := startLead(t, c.Client())
		one.cancel()
		equal(t, "the work's context", term.ctx.Err(), context.Canceled)
		two.waits(3 * shortTTL)
		term.result <- errWork
		equal(t, "the result", one.returns(), errWork)
		released := time.Now()
		two.works().result <- nil
		equal(t, "the time of the hand-over", time.Since(released), time.Duration(0))
		equal(t, "the result", two.returns(), nil)
	})
}

func TestLeadEndsWithItsContextWhileItWaits(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		take(t, c.Client(), "a")
		in := startLead(t, c.Client())
		in.waits(time.Second)
		in.cancel()
		is(t, "in the queue", in.returns(), context.Canceled)
		synctest.Wait()
		equal(t, "the number of waiters", info(t, c.Client(), "a").WaiterCount, int32(0))

		m := newMachine(c.Client())
		m.onAcquire(func(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
			return nil, client.ErrLeaderUnavailable
		})
		in = startLead(t, m)
		in.waits(time.Second)
		in.cancel()
		is(t, "without a leader", in.returns(), context.Canceled, client.ErrLeaderUnavailable)
	})
}

func TestLeadWithoutACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithGRPC())
		var log bytes.Buffer
		cfg := c.ClientConfig()
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		in := startLead(t, c.Dial(cfg))
		term := in.works()
		crashed := time.Now()
		c.Crash(0)
		<-term.ctx.Done()
		if took := time.Since(crashed); took >= shortTTL || took < shortTTL*9/10 {
			t.Errorf("the lock is lost after %v, want shortly before %v", took, shortTTL)
		}
		term.result <- nil
		in.waits(150 * time.Second)
		c.Restart(0)
		in.works().result <- nil
		equal(t, "the result", in.returns(), nil)
		equal(t, "the number of warnings in 150 s", strings.Count(log.String(), `level=WARN msg="cannot reach the cluster`), 3)
		equal(t, "the number of lines about the loss", strings.Count(log.String(), "has lost a lock"), 1)
		equal(t, "the number of lines that name the lock", strings.Count(log.String(), " lock=a "), 4)
	})
}

func TestLeadPausesBetweenAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var last time.Time
		var pauses []time.Duration
		m := newMachine(nil)
		m.onAcquire(func(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
			if !last.IsZero() {
				pauses = append(pauses, time.Since(last))
			}
			last = time.Now()
			return nil, client.ErrUnavailable
		})
		in := startLead(t, m)
		in.waits(10 * time.Minute)
		in.cancel()
		is(t, "the result", in.returns(), client.ErrUnavailable)
		for i, pause := range pauses {
			if pause <= 0 || pause > 5*time.Second || i > 10 && pause < 2*time.Second {
				t.Fatalf("pause %d is %v", i, pause)
			}
		}
	})
}

func TestLeadWithAClientThatIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithGRPC())
		for _, cl := range []client.Client{c.Client(), c.Dial(c.ClientConfig())} {
			in := startLead(t, cl)
			term := in.works()
			_ = cl.Close()
			<-term.ctx.Done()
			in.waits(shortTTL)
			term.result <- errWork
			is(t, "the result", in.returns(), client.ErrClientClosed)
		}
	})
}

func TestLeadThatWaitsWhenItsClientIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithGRPC())
		observer := c.Client()
		leader := startLead(t, observer)
		term := leader.works()
		for _, cl := range []client.Client{c.Node(0).Client(), c.Client(), c.Dial(c.ClientConfig())} {
			in := startLead(t, cl)
			in.waits(time.Second)
			_ = cl.Close()
			err := in.returns()
			is(t, "the result", err, client.ErrClientClosed)
			equal(t, "whether it says cancelled", errors.Is(err, context.Canceled), false)
			time.Sleep(shortTTL)
			equal(t, "the waiters that are left", info(t, observer, "a").WaiterCount, int32(0))
		}
		term.result <- nil
		equal(t, "the leader's result", leader.returns(), nil)
	})
}

func TestLeadWhoseWorkPanics(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		defer func() {
			equal(t, "the panic", recover(), "boom")
			isFree(t, c.Client(), "a")
		}()
		_ = client.Lead(t.Context(), c.Client(), "a", func(context.Context, int64) error { panic("boom") })
	})
}

func TestLeadRefuses(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		is(t, "NoWait", client.Lead(t.Context(), cl, "a", never(t), client.NoWait()), client.ErrInvalidArgument)
		is(t, "WithWait", client.Lead(t.Context(), cl, "a", never(t), client.WithWait(time.Second)), client.ErrInvalidArgument)
		is(t, "no function", client.Lead(t.Context(), cl, "a", nil), client.ErrInvalidArgument)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		is(t, "no name", client.Lead(ctx, cl, "", never(t)), client.ErrInvalidArgument)
		is(t, "a short TTL", client.Lead(ctx, cl, "a", never(t), client.WithTTL(time.Millisecond)), client.ErrInvalidTTL)
		equal(t, "the context afterwards", ctx.Err(), nil)
	})
}

// never is a function that must not be called.
func never(t *testing.T) func(context.Context, int64) error {
	return func(context.Context, int64) error {
		t.Error("the function was called")
		return nil
	}
}

// Close comes in a long pause after a failure. A wrapper hides all optional methods of the client.
func TestLeadAndWatchNoticeCloseInAPause(t *testing.T) {
	for name, run := range map[string]func(context.Context, client.RaftLockClient) error{
		"Lead": func(ctx context.Context, c client.RaftLockClient) error { return client.Lead(ctx, c, "a", never(t)) },
		"Watch": func(ctx context.Context, c client.RaftLockClient) (err error) {
			for _, err = range client.Watch(ctx, c, "a") {
			}
			return err
		},
	} {
		serve(t, func(t *testing.T, s *served) {
			for _, c := range []client.Client{s.Node(0).Client(), s.dial(0, 1, 2)} {
				var closed time.Time
				wrapper := &failing{Client: c, failed: func(n int) {
					if n == 8 {
						closed = time.Now().Add(time.Millisecond)
						time.AfterFunc(time.Millisecond, func() { _ = c.Close() })
					}
				}}
				is(t, name, run(t.Context(), wrapper), client.ErrClientClosed)
				if late := time.Since(closed); late > 100*time.Millisecond {
					t.Errorf("%s returned %v after Close", name, late)
				}
			}
		})
	}
}

// failing is a wrapper whose acquires and listings fail, after the client has had them.
type failing struct {
	client.Client
	calls  int
	failed func(calls int)
}

func (f *failing) fail(err error) error {
	f.calls++
	f.failed(f.calls)
	if errors.Is(err, client.ErrClientClosed) {
		return err
	}
	return client.ErrUnavailable
}

func (f *failing) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	req.TTL = time.Millisecond // too short, so it gets no grant
	_, err := f.Client.Acquire(ctx, req)
	return nil, f.fail(err)
}

func (f *failing) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	_, err := f.Client.GetLocks(ctx, req)
	return nil, f.fail(err)
}

// clientPerCall is a wrapper that closes its client after each call. The calls fail at once.
type clientPerCall struct {
	client.RaftLockClient
	open   func() client.Client
	failed func(calls int)
	calls  int
}

func (p *clientPerCall) next() *failing {
	p.calls++
	return &failing{Client: p.open(), calls: p.calls - 1, failed: p.failed}
}

func (p *clientPerCall) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	c := p.next()
	defer func() { _ = c.Close() }()
	return c.Acquire(ctx, req)
}

func (p *clientPerCall) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	c := p.next()
	defer func() { _ = c.Close() }()
	return c.GetLocks(ctx, req)
}

func TestLeadAndWatchPauseBehindAWrapperThatClosesItsClients(t *testing.T) {
	for name, run := range map[string]func(context.Context, client.RaftLockClient){
		"Lead": func(ctx context.Context, c client.RaftLockClient) { _ = client.Lead(ctx, c, "a", never(t)) },
		"Watch": func(ctx context.Context, c client.RaftLockClient) {
			for range client.Watch(ctx, c, "a") {
			}
		},
	} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			begun := time.Now()
			run(ctx, &clientPerCall{open: c.Node(c.Leader()).Client, failed: func(calls int) {
				if calls == 30 {
					t.Errorf("%s made %d calls in %v", name, calls, time.Since(begun))
					cancel()
				}
			}})
		})
	}
}

// refusing fails each Acquire that its client has answered.
type refusing struct{ client.Client }

func (c refusing) Acquire(ctx context.Context, _ *client.AcquireRequest) (*client.AcquireResult, error) {
	res, _ := c.Client.Acquire(ctx, &client.AcquireRequest{})
	return res, client.ErrRateLimit
}

func TestLeadLogsThroughEachKindOfClient(t *testing.T) {
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		is(t, "Lead", client.Lead(ctx, refusing{locks}, "a", nothing), client.ErrRateLimit)
		wrappers.WantRecord(t, log, "lock=a", "rate limited")
	})
}

// withoutLooks is a wrapper that implements only what Lead needs.
type withoutLooks struct{ client.RaftLockClient }

func (withoutLooks) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	panic("not implemented")
}

func TestLeadLogsOnceWhoseLockItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithGRPC())
		var log testlog.Buffer
		cfg := c.ClientConfig()
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		held, err := client.Hold(t.Context(), c.Client(), "a", client.WithClientID("predecessor"))
		equal(t, "the error of Hold", err, nil)
		in := startLead(t, withoutLooks{c.Dial(cfg)})
		in.waits(2 * time.Second)
		wrappers.WantRecord(t, &log, "level=INFO", "lock=a", "holder=predecessor", "expires="+held.Lock().ExpiresAt.Format("2006-01-02T15:04:"))
		log.Drain()
		in.waits(5 * time.Minute)
		equal(t, "the error of Release", held.Release(t.Context()), nil)
		term := in.works()
		time.Sleep(time.Minute)
		term.result <- nil
		equal(t, "the result", in.returns(), nil)
		equal(t, "the later log", log.String(), "")
	})
}
