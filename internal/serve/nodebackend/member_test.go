package nodebackend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/storage"
)

// noNetwork is the network of a cluster of one.
type noNetwork struct{ loop.Network }

func (noNetwork) NoteRemoval(string)          {}
func (noNetwork) AddPeers(*membership.Roster) {}

func (noNetwork) Send([]*raftpb.Message) {}

// forgetful is a disk that keeps nothing.
type forgetful struct{ storage.Storage }

func (forgetful) Append(*raftpb.HardState, []*raftpb.Entry) error { return nil }

// startAlone starts a cluster of one, and ends it with the test.
func startAlone(t *testing.T, pending int) *Member {
	t.Helper()
	const tick, timeout = 50 * time.Millisecond, 30 * time.Second
	first, log := storage.AfterBootstrap(storage.Identity{Members: map[string]storage.MemberID{"n1": {NodeID: 1}}}), raft.NewMemoryStorage()
	if err := cmp.Or(log.ApplySnapshot(&raftpb.Snapshot{Metadata: first.Snapshot}), log.SetHardState(first.Hard)); err != nil {
		t.Fatal(err)
	}
	bounds := &replica.Limits{MaxTTL: time.Hour, DefaultTTL: time.Minute, MaxWait: time.Hour, Locks: 1000, Bytes: 1 << 30, Pending: pending}
	life := lifetime.New(clock.Clock{}, slog.New(slog.DiscardHandler))
	l := loop.New(loop.Config{Life: life, Storage: forgetful{}, Tick: tick, RequestTimeout: timeout})
	life.Go("loop", func() {
		l.Close(l.Run(replica.Config{
			Self: 1, Log: log, Table: NewTable(), Roster: &membership.Roster{}, Tick: tick, ElectionTicks: 10, RequestTimeout: timeout,
			Limits: bounds, Compaction: replica.Compaction{MinLog: replica.FixedLog(1 << 30)}, Logger: life.Logger,
		}, noNetwork{}))
	})
	t.Cleanup(func() {
		life.End(lifetime.ErrClosed)
		life.Wait()
	})
	<-l.Ready()
	return New(Config{Life: life, Loop: l, Limits: bounds, Tick: tick, RequestTimeout: timeout})
}

// Withdrawals in the background are bounded as calls are.
func TestWithdrawalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, busy := startAlone(t, 3), make(chan struct{})
		m.loop.Do(func(*replica.Replica) { <-busy })
		synctest.Wait()
		underWay := func() int {
			synctest.Wait()
			return m.withdrawals.Withdrawals()
		}
		bound := m.cfg.Limits.Withdrawals()
		for i := range bound + 7 {
			key := withdrawal.Key{Lock: "a", Client: "me", Request: fmt.Sprint(i)}
			call := withdrawal.Call{Key: key, Context: t.Context()}
			m.withdrawals.Start(&call)
			call.Outcome = withdrawal.Cancelled
			m.withdrawals.Finish(&call)
		}
		if n := underWay(); n != bound {
			t.Errorf("%d are under way", n)
		}
		close(busy)
		if n := underWay(); n != 0 {
			t.Errorf("%d do not end", n)
		}
	})
}

// However many callers list, only some listings are made at a time. Calls that list
// nothing do not wait for them.
func TestListingsAreBounded(t *testing.T) {
	n := startAlone(t, 100)
	locks := n.NewClient()
	if _, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me"}); err != nil {
		t.Fatal(err)
	}
	for range maxListings {
		n.listings <- struct{}{}
	}
	soon, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := locks.GetLocks(soon, &client.GetLocksRequest{}); !errors.Is(err, client.ErrTimeout) {
		t.Errorf("GetLocks: %v", err)
	}
	if _, err := locks.GetLockInfo(soon, &client.GetLockInfoRequest{LockID: "a", IncludeWaiters: true}); !errors.Is(err, client.ErrTimeout) {
		t.Errorf("GetLockInfo with waiters: %v", err)
	}
	if _, err := locks.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"}); err != nil {
		t.Error(err)
	}
	<-n.listings
	if _, err := locks.GetLocks(t.Context(), &client.GetLocksRequest{}); err != nil {
		t.Error(err)
	}
	if got := len(n.listings); got != maxListings-1 {
		t.Errorf("%d places are taken, want %d", got, maxListings-1)
	}
}

func TestOneIdentityLeavesAPlaceAmongTheListings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, slow := startAlone(t, 100), make(chan struct{})
		locks := m.NewClient()
		if _, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me"}); err != nil {
			t.Fatal(err)
		}
		list := func(view backend.View) error {
			_, err := BackendOf(locks).GetLocks(t.Context(), backend.Caller{View: view}, &client.GetLocksRequest{})
			return err
		}
		eve := backend.View{Identity: "eve", Lock: func(string) bool { <-slow; return true }}
		for range 2 { // the second time, all places must be free again
			ended := make(chan error)
			for range 10 {
				go func() { ended <- list(eve) }()
			}
			synctest.Wait()
			if err := list(backend.View{Identity: "ada"}); err != nil || len(m.listings) != maxListings-1 {
				t.Errorf("eve has %d places, and ada's listing ends with %v", len(m.listings), err)
			}
			for range 10 - len(m.listings) {
				if err := <-ended; !errors.Is(err, client.ErrRateLimit) {
					t.Errorf("a surplus listing ends with %v", err)
				}
			}
			for range len(m.listings) {
				slow <- struct{}{}
				<-ended
			}
		}
	})
}

// Costly patterns can make a scan take minutes. When its caller has gone, it must not keep its
// place among the listings, or keep the member from closing.
func TestListingEndsWithItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := startAlone(t, 100).NewClient()
		for i := range 20 {
			if _, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "me"}); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		visited := 0
		view := backend.View{Lock: func(string) bool { visited++; cancel(); return true }}
		res, err := BackendOf(locks).GetLocks(ctx, backend.Caller{View: view}, &client.GetLocksRequest{Limit: 1})
		if visited != 1 || !errors.Is(err, context.Canceled) || len(res.Locks) > 0 {
			t.Errorf("after %d locks: %+v, %v", visited, res, err)
		}
	})
}

// infoCounter counts the calls of Info, which may visit all holders of a lock.
type infoCounter struct {
	fsm.Machine
	calls int
}

func (c *infoCounter) Info(id string) (command.Lock, bool) {
	c.calls++
	return c.Machine.Info(id)
}

// Nothing bounds the advice that the loop gives in one turn, so each must be cheap.
func TestAdviceVisitsNoHolders(t *testing.T) {
	table, usual := &infoCounter{Machine: NewTable()}, NewTable
	NewTable = func() fsm.Machine { return table }
	defer func() { NewTable = usual }()
	synctest.Test(t, func(t *testing.T) {
		locks := startAlone(t, 100).NewClient()
		if _, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me"}); err != nil {
			t.Fatal(err)
		}
		table.calls = 0
		advice, err := locks.GetBackoffAdvice(t.Context(), &client.BackoffAdviceRequest{LockID: "a"})
		if err != nil || advice.InitialBackoff <= minBackoff || table.calls > 0 {
			t.Errorf("%+v, %v, after %d calls of Info", advice, err, table.calls)
		}
	})
}

// Advice grows with what the grant has left, with how long the lock is usually
// held, and with its queue, and never exceeds what is left.
func TestAdviceGrows(t *testing.T) {
	advise := func(remaining, usual time.Duration, waiters int32) *client.BackoffAdvice {
		l := command.Lock{Owner: "me", Waiters: waiters}
		got := adviceFor(&l, &replica.Reply{Remaining: command.Span(remaining), Usual: command.Span(usual)})
		if got.InitialBackoff > remaining || got.MaxBackoff > remaining || got.InitialBackoff > got.MaxBackoff || got.InitialBackoff <= 0 {
			t.Errorf("with %v left, usually %v, %d waiters: %+v", remaining, usual, waiters, got)
		}
		return got
	}
	lengths := []time.Duration{time.Millisecond, 40 * time.Millisecond, time.Second, 10 * time.Second, time.Minute, time.Hour, 24 * time.Hour}
	grows := func(what string, next func(i int) *client.BackoffAdvice) {
		first, last := next(0), next(0)
		for i := 1; i < len(lengths); i++ {
			got := next(i)
			if got.InitialBackoff < last.InitialBackoff || got.MaxBackoff < last.MaxBackoff {
				t.Errorf("with more of %s: %+v after %+v", what, got, last)
			}
			last = got
		}
		if last.InitialBackoff <= first.InitialBackoff {
			t.Errorf("%s does not count: %+v", what, last)
		}
	}
	grows("the time left", func(i int) *client.BackoffAdvice { return advise(lengths[i], time.Second, 1) })
	grows("the time left, of a lock that is not known", func(i int) *client.BackoffAdvice { return advise(lengths[i], 0, 1) })
	grows("the usual time", func(i int) *client.BackoffAdvice { return advise(time.Minute, lengths[i], 1) })
	grows("the queue", func(i int) *client.BackoffAdvice { return advise(time.Minute, time.Second, int32(i)) })
	if short, long := advise(time.Minute, 10*time.Millisecond, 0), advise(time.Minute, 0, 0); short.InitialBackoff >= long.InitialBackoff {
		t.Error("that the lock is usually held for a moment does not help")
	}
}
