package integration_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// What else a service does costs its locks no round of replication.

// furniture runs until its context ends.
var furniture = map[string]func(context.Context, client.Client){
	"a job": func(ctx context.Context, cl client.Client) {
		_ = schedule.Run(ctx, cl, "report", "@yearly", func(context.Context, time.Time, int64) error { return nil })
	},
	"a watch": func(ctx context.Context, cl client.Client) {
		req := client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: "settings/*"}}
		for ctx.Err() == nil {
			if res, err := cl.GetLocks(ctx, &req); err == nil {
				req.After, req.Wait = res.Revision, 10*time.Second
			}
		}
	},
	"a kept mutex": func(ctx context.Context, cl client.Client) {
		set := mutex.New(cl, mutex.Keep(time.Minute))
		_ = set.Do(ctx, "kept", noWork)
		<-ctx.Done()
		_ = set.Close(context.WithoutCancel(ctx))
	},
	"an open page": func(ctx context.Context, cl client.Client) {
		for range overview.Follow(ctx, cl, "") {
		}
	},
	"an election": func(ctx context.Context, cl client.Client) {
		_ = client.Lead(ctx, cl, "leader", func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil })
	},
}

func TestOtherFeaturesLeaveOneEntryForALock(t *testing.T) {
	for name, run := range furniture {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				ctx, cancel := context.WithCancel(t.Context())
				var others sync.WaitGroup
				defer others.Wait()
				defer cancel()
				for i := range 3 {
					others.Go(func() { run(ctx, c.ClientOn(i)) })
				}
				distant(c)
				wantOneEntryForALock(t, c)
			})
		})
	}
}

func wantOneEntryForALock(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	const locks = 100
	leader := c.Leader()
	entries := func() uint64 { return c.Node(leader).Metrics(t.Context()).Raft.CommitIndex }
	first, took := entries(), time.Duration(0)
	for i := range locks {
		took += timeOfDo(t, c.ClientOn(leader), fmt.Sprint("orders/", i))
	}
	each, rounds := float64(entries()-first)/locks, float64(took)/float64(locks*2*hop)
	if t.Logf("a lock takes %.2f entries and %.2f rounds", each, rounds); each > 1.1 || rounds > 1.1 {
		t.Error("want one of each")
	}
}

// The grant also has its whole TTL, so the holder outlasts an outage from its first moment.
func TestHandOverAfterALongWaitNeedsNoRead(t *testing.T) {
	eachPlaceIdling(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		const ttl = 30 * time.Second
		distant(c)
		handOver := func(wait time.Duration) time.Duration {
			first, err := client.Hold(t.Context(), c.ClientOn(c.Leader()), "hot")
			if err != nil {
				t.Fatal(err)
			}
			released := time.Now().Add(wait)
			time.AfterFunc(wait, func() { _ = first.Release(t.Context()) })
			next, err := client.Hold(t.Context(), cl, "hot", client.WithTTL(ttl), client.WithWait(time.Minute))
			if err != nil {
				t.Fatal(err)
			}
			defer next.Release(t.Context())
			took := time.Since(released)
			within(t, "the grant's end", next.Lock().ExpiresAt.Sub(released), ttl-ttl/40, ttl+took)
			return took
		}
		short := handOver(50 * time.Millisecond)
		if isAt(t, balanced) {
			short += 2 * hop // the instance that forwards cannot tell that its caller will renew, so it reads once
		}
		within(t, "the hand-over", handOver(17*time.Second), 0, short+hop) // between two renewals of the first holder
	})
}
