package mutex_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// soon is time enough for a few calls, and much less than any other time of the tests.
const soon = 50 * time.Millisecond

// process is a Set on a machine of its own. It counts the acquires.
type process struct {
	*mutex.Set
	machine *machine
}

type machine struct {
	*testcluster.Client
	acquires atomic.Int64
	deaf     bool // the calls of Wanted get no answer
}

func (m *machine) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	m.acquires.Add(1)
	return m.Client.Acquire(ctx, req)
}

func (m *machine) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	if m.deaf {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return m.Client.GetLocks(ctx, req)
}

type lab struct {
	*testing.T
	*testcluster.Cluster
}

func bubble(t *testing.T, test func(l lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(lab{t, testcluster.New(t, 3)}) })
}

// eachKind runs a test with and without Keep, and behind a plain wrapper.
func eachKind(t *testing.T, test func(l lab, p process), opts ...mutex.Option) {
	t.Run("plain", func(t *testing.T) { bubble(t, func(l lab) { test(l, l.process(opts...)) }) })
	t.Run("wrapped", func(t *testing.T) {
		bubble(t, func(l lab) {
			m := &machine{Client: l.Client()}
			test(l, l.processOn(m, wrappers.Plain{Client: m}, opts))
		})
	})
	t.Run("Keep", func(t *testing.T) {
		bubble(t, func(l lab) { test(l, l.process(append(opts, mutex.Keep(time.Hour))...)) })
	})
}

func (l lab) process(opts ...mutex.Option) process {
	m := &machine{Client: l.Client()}
	return l.processOn(m, m, opts)
}

func (l lab) processOn(m *machine, locks client.RaftLockClient, opts []mutex.Option) process {
	p := process{mutex.New(locks, opts...), m}
	l.Cleanup(func() { _ = p.Close(l.Context()) }) // the test may have left a name locked
	return p
}

func (l lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l lab) is(what string, err error, targets ...error) {
	l.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			l.Errorf("%s: got %v, want %v", what, err, target)
		}
	}
}

// use makes one successful use of a name, and returns its token.
func (l lab) use(p process, name string) (token int64) {
	l.Helper()
	l.must(p.Do(l.Context(), name, func(ctx context.Context, got int64) error {
		token = got
		return ctx.Err()
	}))
	return token
}

// look describes a lock when all calls have settled.
func (l lab) look(name string) *client.LockInfo {
	l.Helper()
	time.Sleep(soon)
	info, err := l.Client().GetLockInfo(l.Context(), &client.GetLockInfoRequest{LockID: name})
	l.must(err)
	return info
}

func (l lab) wantHeld(name string, held bool) {
	l.Helper()
	if info := l.look(name); info.OwnerID != "" != held {
		l.Errorf("the owner of %s is %q, want it held: %v", name, info.OwnerID, held)
	}
}

// plainDo takes a lock with client.Do, and returns how long it has waited.
func (l lab) plainDo(name string) time.Duration {
	l.Helper()
	begun := time.Now()
	l.must(client.Do(l.Context(), l.Client(), name, nothing, client.WithWait(time.Minute)))
	return time.Since(begun)
}

// start runs a call beside the test, until it waits.
func start(call func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- call() }()
	time.Sleep(soon)
	return done
}

func nothing(context.Context, int64) error { return nil }

func cancelled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func (l lab) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(l.Context(), d)
	l.Cleanup(cancel)
	return ctx
}

// holdElsewhere takes a lock in another process, as the client "other".
func (l lab) holdElsewhere(name string) (release func()) {
	l.Helper()
	held, err := client.Hold(l.Context(), l.Client(), name, client.WithClientID("other"))
	l.must(err)
	return func() { l.must(held.Release(l.Context())) }
}

// lasting is work that takes d, unless its context ends.
func lasting(d time.Duration) func(context.Context, int64) error {
	return func(ctx context.Context, _ int64) error {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return ctx.Err()
	}
}
