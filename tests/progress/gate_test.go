package progress_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// ungated marks each acquire as a repeat, which passes the gates of both the client and the member.
type ungated struct{ client.RaftLockClient }

func (u ungated) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	req.Attempt = 2
	return u.RaftLockClient.Acquire(ctx, req)
}

// gateWorkload takes free locks. In virtual time, a cluster is never short of processors, so none is an overload.
type gateWorkload struct {
	Seed          uint64
	Idle, Small   int // clients beside the busy one
	Batch         int // calls that the leader's process makes at once when the latency changes
	Before, After latency
	Classes       []class
}

func drawGateWorkload(seed uint64) gateWorkload {
	r := rand.New(rand.NewPCG(seed, 200))
	w := gateWorkload{
		Seed: seed, Idle: oneOf(r, 0, 30, 100), Small: oneOf(r, 1, 10, 60), Batch: oneOf(r, 0, 0, 600),
		Before: drawLatency(r, ms, ms, 20*ms), After: drawLatency(r, 5*ms, 20*ms, 20*ms, 40*ms),
		Classes: []class{
			{"busy", oneOf(r, 2*ms, 5*ms, 5*ms), oneOf(r, 500*ms, time.Second, 5*time.Second), oneOf(r, 0, 50*ms)},
			{"small", 10 * ms, oneOf(r, 500*ms, time.Second), 0},
			{"local", oneOf(r, 5*ms, 50*ms), oneOf(r, 0, time.Second), 0},
		},
	}
	if r.IntN(2) == 0 { // these share the busy client
		w.Classes = append(w.Classes, class{"hasty", 20 * ms, oneOf(r, 10*ms, 50*ms, 200*ms), 0})
	}
	return w
}

func (w gateWorkload) run(t *testing.T, r rule) []tally {
	const length = 4 * time.Second
	cluster := testcluster.New(t, 3, testcluster.WithSeed(w.Seed), testcluster.WithGRPC())
	w.Before.apply(cluster)
	local, remote := cluster.Node(cluster.Leader()).Client(), connect(t, cluster, 1+w.Small+w.Idle)
	call := func(ctx context.Context, c class, n int) error {
		locks := remote[0]
		switch c.Name {
		case "small":
			locks = remote[1+n%w.Small]
		case "local", "batch":
			locks = local
		}
		if r == plain {
			locks = ungated{locks}
		}
		return client.Do(ctx, locks, fmt.Sprint(c.Name, n), func(ctx context.Context, _ int64) error { return sleep(ctx, c.Work) })
	}
	var events sync.WaitGroup
	defer events.Wait()
	events.Go(func() {
		time.Sleep(length / 4)
		w.After.apply(cluster)
		for n := range w.Batch {
			events.Go(func() {
				if err := call(t.Context(), class{Name: "batch"}, n); err != nil {
					t.Error(err)
				}
			})
		}
	})
	return offerClasses(w.Seed, w.Classes, length, call)
}

// connect returns clients that each have a stream to the leader.
func connect(t *testing.T, cluster *testcluster.Cluster, count int) (clients []client.RaftLockClient) {
	cfg := cluster.ClientConfig()
	cfg.Endpoints = cfg.Endpoints[cluster.Leader():][:1]
	var first sync.WaitGroup
	for i := range count {
		locks, err := client.Dial(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = locks.Close() }) // always nil
		clients = append(clients, locks)
		first.Go(func() {
			for range 2 {
				if err := client.Do(t.Context(), locks, fmt.Sprint("first", i), func(context.Context, int64) error { return nil }); err != nil {
					t.Error(err)
				}
			}
		})
	}
	first.Wait()
	time.Sleep(2 * time.Second)
	return clients
}

func TestGateDoesAsWellAsNoGate(t *testing.T) {
	testsize.FullOnly(t)
	eachSeed(t, 3, func(t *testing.T, seed uint64) {
		w := drawGateWorkload(seed)
		t.Logf("%+v", w)
		compareClasses(t, w.Classes, w.run)
	})
}
