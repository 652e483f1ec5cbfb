package observe_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/storage"
)

// cluster is three members in virtual time. Their warnings are kept.
type cluster struct {
	*testing.T
	network *memnet.Network
	nodes   []*raftlock.Node
	locks   client.Client

	mu        sync.Mutex
	log       strings.Builder
	diskDelay time.Duration
}

func (c *cluster) Write(line []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(line)
}

type slowDisk struct {
	storage.Storage
	*cluster
}

func (d slowDisk) Append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	d.mu.Lock()
	delay := d.diskDelay
	d.mu.Unlock()
	<-time.After(delay)
	return d.Storage.Append(hard, entries)
}

func inCluster(t *testing.T, play func(c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{T: t, network: memnet.New()}
		members := map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"}
		for _, name := range []string{"n1", "n2", "n3"} {
			node, err := raftlock.Open(raftlock.Config{
				Name: name, InitialCluster: members, Storage: slowDisk{storage.NewMemoryStorage(), c}, Transport: c.network.Transport(name),
				Limits: raftlock.Limits{LockWaiters: 1}, Logger: slog.New(slog.NewTextHandler(c, &slog.HandlerOptions{Level: slog.LevelWarn})),
			})
			c.must(nil, err)
			defer func() { c.must(nil, node.Close()) }()
			c.nodes = append(c.nodes, node)
			time.Sleep(3 * time.Second) // members start one after the other
		}
		c.locks = c.nodes[1].Client()
		play(c)
	})
}

func (c *cluster) must(_ any, err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) take(lock string, ttl time.Duration) int64 {
	c.Helper()
	res, err := c.locks.Acquire(c.Context(), &client.AcquireRequest{LockID: lock, ClientID: "web-1", RequestID: "r", TTL: ttl})
	c.must(nil, err)
	return res.Lock.Version
}

func (c *cluster) enqueue(lock, waiter string, timeout time.Duration) (*client.EnqueueResult, error) {
	return c.locks.EnqueueWaiter(c.Context(), &client.EnqueueWaiterRequest{LockID: lock, ClientID: waiter, Timeout: timeout})
}

// warned fails unless so many lines of all logs contain a text.
func (c *cluster) warned(lines int, text string) {
	c.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if got := strings.Count(c.log.String(), text); got != lines {
		c.Errorf("%d lines have %q, want %d:\n%s", got, text, lines, &c.log)
	}
}

func TestHealthyClusterHasNoWarnings(t *testing.T) {
	inCluster(t, func(c *cluster) {
		work := func(context.Context, int64) error { return nil }
		c.must(nil, client.Do(c.Context(), c.locks, "a", work))
		c.must(client.Once(c.Context(), c.locks, "job", 2*time.Second, work))
		time.Sleep(5 * time.Second) // the mark of Once expires
		status, err := c.locks.GetStatus(c.Context(), &client.GetStatusRequest{IncludeMembers: true})
		c.must(nil, err)
		if n := status.LockStats.ExpiredLocksLastPeriod; n != 0 {
			c.Errorf("%d locks count as expired", n)
		}
		c.warned(0, "level=")
	})
}

func TestMemberThatIsCutOffSaysSo(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.network.Isolate("n3")
		time.Sleep(time.Minute)
		c.warned(2, "see `raftlock recover --help`\" member=n3")
		c.warned(2, "no quorum")
		c.warned(2, `member is unreachable; check its process and the network" member=n`)
	})
}

func TestEachEventIsCountedOnceInTheCluster(t *testing.T) {
	inCluster(t, func(c *cluster) {
		token := c.take("released", time.Hour)
		c.must(c.enqueue("released", "next", time.Hour))
		_, _ = c.enqueue("released", "refused", time.Hour)
		c.take("expired", 2*time.Second)
		c.must(c.enqueue("expired", "impatient", time.Second))
		c.take("withdrawn", time.Hour)
		c.must(c.locks.CancelWait(c.Context(), &client.CancelWaitRequest{LockID: "withdrawn", ClientID: "web-1", RequestID: "r"}))
		time.Sleep(4 * time.Second)
		if got := c.nodes[2].Metrics(c.Context()).Locks; got.Held != 1 || got.Contested != 1 || got.Waiters != 1 || got.OldestWait != 4*time.Second {
			c.Errorf("a follower reports %+v", got)
		}
		c.must(c.locks.Release(c.Context(), &client.ReleaseRequest{LockID: "released", ClientID: "web-1", Version: token}))
		time.Sleep(time.Second)

		want := metrics.Locks{Held: 1, GrantedAtOnce: 3, GrantedAfterWait: 1, Released: 1, Expired: 1, Withdrawn: 1, WaitsTimedOut: 1, WaitsRefused: 1}
		for _, d := range []time.Duration{0, 0, 0, 4 * time.Second} {
			want.Waits.Observe(d)
		}
		for _, d := range []time.Duration{0, 2 * time.Second, 4 * time.Second} {
			want.Holds.Observe(d)
		}
		for _, node := range c.nodes {
			if got := node.Metrics(c.Context()).Locks; node.IsLeader() && got != want || !node.IsLeader() && got != (metrics.Locks{Held: 1}) {
				c.Errorf("leader: %v, counts %+v", node.IsLeader(), got)
			}
		}
	})
}

func TestClosedMemberKeepsItsCountsAndHasNoState(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.must(nil, c.nodes[2].Close())
		if m := c.nodes[2].Metrics(c.Context()); m.Running || m.Ready || m.Disk.Syncs.Count == 0 {
			c.Errorf("it reports %+v", m)
		}
	})
}
