package observe_test

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
)

func TestExpiredLockIsLoggedOnceInTheCluster(t *testing.T) {
	inCluster(t, func(c *cluster) {
		token := c.take("invoices", 2*time.Second)
		time.Sleep(3 * time.Second)
		c.warned(1, "a lock expired")
		c.warned(1, fmt.Sprintf("lock=invoices holder=web-1 token=%d held_for=2s", token))
		for i := range 50 {
			c.take(fmt.Sprint(i), time.Second)
		}
		time.Sleep(2 * time.Second)
		c.warned(10, "a lock expired")
	})
}

func TestRefusedWaiterIsLogged(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.take("invoices", time.Hour)
		c.must(c.enqueue("invoices", "web-2", time.Hour))
		if _, err := c.enqueue("invoices", "web-3", time.Hour); !errors.Is(err, client.ErrWaitQueueFull) {
			c.Fatal(err)
		}
		synctest.Wait()
		c.warned(1, `a waiter was refused: a limit is reached" member=n1 lock=invoices client=web-3 holder=web-1 limit=1`)
	})
}

// A try for a share can meet a limit while the lock has a holder.
func TestRefusedTryIsNoRefusedWaiter(t *testing.T) {
	inCluster(t, func(c *cluster) {
		ctx, locks := c.Context(), nodebackend.BackendOf(c.locks).As(backend.Caller{Quota: command.Quota{Locks: 1}})
		c.must(locks.Acquire(ctx, &client.AcquireRequest{LockID: "invoices", ClientID: "ada::1", RequestID: "r", Limit: 5}))
		_, err := locks.Acquire(ctx, &client.AcquireRequest{LockID: "invoices", ClientID: "ada::2", RequestID: "r", Limit: 5})
		if !errors.Is(err, client.ErrRateLimit) {
			c.Fatal(err)
		}
		synctest.Wait()
		c.warned(0, "a waiter was refused")
		for _, node := range c.nodes {
			if n := node.Metrics(ctx).Locks.WaitsRefused; n != 0 {
				c.Errorf("%d waits count as refused", n)
			}
		}
	})
}

// Waits count against a caller's limit of locks.
func TestRefusedWaiterMayHaveTooManyLocks(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.take("invoices", time.Hour)
		ctx, locks := c.Context(), nodebackend.BackendOf(c.locks).As(backend.Caller{Quota: command.Quota{Locks: 1}})
		c.must(locks.Acquire(ctx, &client.AcquireRequest{LockID: "other", ClientID: "ada::1"}))
		if _, err := locks.Acquire(ctx, &client.AcquireRequest{LockID: "invoices", ClientID: "ada::1", Wait: true}); !errors.Is(err, client.ErrRateLimit) {
			c.Fatal(err)
		}
		synctest.Wait()
		c.warned(1, `limit=1 limit_of="the locks, `)
	})
}

// BenchmarkCommitted counts a full entry of acquires and releases.
func BenchmarkCommitted(b *testing.B) {
	const pairs = 512
	recorder := observe.New(clock.Of(nil), slog.New(slog.DiscardHandler))
	entry := command.Entry{Commands: make([]command.Command, 2*pairs)}
	out := fsm.Outcome{Results: make([]command.Result, 2*pairs), Granted: pairs}
	for range pairs {
		out.Ends = append(out.Ends, fsm.End{How: fsm.Released, Held: 5000})
	}
	for b.Loop() {
		recorder.Committed(time.Millisecond, &entry, &out)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*pairs), "ns/pair")
}
