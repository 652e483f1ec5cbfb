package progress_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

const (
	lockID    = "hot"
	ttl       = 3 * time.Second
	diskDelay = 2 * ms

	faultTime = 3 * time.Second
	// recoveryTime lets a grant expire whose answer was lost.
	recoveryTime = ttl + time.Second
	// window is how long finished work is counted.
	window = 5 * time.Second
)

type (
	work = func(ctx context.Context, token int64) error
	// runner runs work under the lock.
	runner func(context.Context, work) error
	// api makes the runner of one instance.
	api func(*testing.T, client.RaftLockClient) runner
)

// halfOf is the wait that the guides advise for a request. A set needs no such limit.
func halfOf(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	return time.Until(deadline) / 2
}

func viaDo(_ *testing.T, locks client.RaftLockClient) runner {
	return func(ctx context.Context, fn work) error {
		return client.Do(ctx, locks, lockID, fn, client.WithTTL(ttl), client.WithWait(halfOf(ctx)))
	}
}

func viaSet(opts ...mutex.Option) api {
	return func(t *testing.T, locks client.RaftLockClient) runner {
		set := mutex.New(locks, append(opts, mutex.WithTTL(ttl))...)
		t.Cleanup(func() { _ = set.Close(context.Background()) })
		return func(ctx context.Context, fn work) error { return set.Do(ctx, lockID, fn) }
	}
}

func viaHandle(_ *testing.T, locks client.RaftLockClient) runner {
	return func(ctx context.Context, fn work) error {
		handle, err := client.NewLockHandle(locks, lockID, client.NewClientID("handle"))
		if err != nil {
			return err
		}
		defer handle.Close(context.WithoutCancel(ctx))
		wait, cancel := context.WithTimeout(ctx, halfOf(ctx))
		defer cancel()
		if err := handle.Acquire(wait, ttl, true); err != nil {
			return err
		}
		return fn(ctx, 0)
	}
}

// scenario is a cluster under load.
type scenario struct {
	load
	cluster *testcluster.Cluster
	clients []*testcluster.Client
	usual   int64 // finished in a window before the first fault
}

// Each fault keeps the load going, and is over when it returns.
var faults = []struct {
	name string
	run  func(*scenario)
}{
	{"a burst", func(s *scenario) {
		s.offer(s.t.Context(), 16*usualRate, time.Second, time.Second) // builds the backlog
		s.check("during a burst", s.offer(s.t.Context(), 16*usualRate, window, time.Second))
	}},
	{"a burst that is cancelled", func(s *scenario) {
		ctx, cancel := context.WithCancel(s.t.Context())
		defer cancel()
		s.offer(ctx, 100*usualRate, 200*ms, mixedDeadlines...)
	}},
	{"a long hold", func(s *scenario) {
		s.requests.Go(func() {
			err := client.Do(s.t.Context(), s.cluster.Client(), lockID, func(context.Context, int64) error {
				time.Sleep(faultTime)
				return nil
			}, client.WithWait(faultTime))
			if err != nil {
				s.t.Errorf("another process starves: %v", err)
			}
		})
		s.run(faultTime)
	}},
	{"a crash of the leader", func(s *scenario) {
		defer s.cluster.Restart(s.cluster.CrashLeader())
		s.run(faultTime)
	}},
	{"a loss of the quorum", func(s *scenario) {
		s.cluster.Partition([]int{0}, []int{1}, []int{2})
		defer s.cluster.Heal()
		s.run(faultTime)
	}},
	{"slow disks", func(s *scenario) {
		s.delayDisks(200 * ms)
		defer s.delayDisks(diskDelay)
		s.run(faultTime)
	}},
	{"lost answers", func(s *scenario) {
		victim := s.clients[s.seed%uint64(len(s.clients))]
		victim.DropAnswers()
		defer victim.Mend()
		s.run(faultTime)
	}},
}

func TestFinishedWorkRecovers(t *testing.T) {
	apis := map[string]api{"Do": viaDo, "Set": viaSet(), "Keep": viaSet(mutex.Keep(time.Second)), "LockHandle": viaHandle}
	for name, via := range apis {
		for seed := range testsize.Pick[uint64](1, 2) {
			t.Run(fmt.Sprintf("%s/seed=%d", name, seed), func(t *testing.T) {
				if name != "Do" {
					testsize.FullOnly(t)
				}
				synctest.Test(t, func(t *testing.T) { newScenario(t, seed, via).runFaults() })
			})
		}
	}
}

func newScenario(t *testing.T, seed uint64, via api) *scenario {
	c := testcluster.New(t, 3, testcluster.WithSeed(seed), testcluster.WithGRPC())
	s := &scenario{load: load{t: t, seed: seed}, cluster: c, clients: []*testcluster.Client{c.Client(), c.Client(), c.Dial(c.ClientConfig())}}
	s.delayDisks(diskDelay)
	for _, locks := range s.clients {
		s.instances = append(s.instances, via(t, locks))
	}
	return s
}

func (s *scenario) runFaults() {
	defer s.requests.Wait()
	s.run(recoveryTime)
	s.usual = s.run(window)
	if offered := usualRate * int64(window.Seconds()); s.usual < offered/2 {
		s.t.Fatalf("without a fault, %d of about %d requests finish", s.usual, offered)
	}
	for _, i := range rand.New(rand.NewPCG(s.seed, 1)).Perm(len(faults)) {
		faults[i].run(s)
		s.run(recoveryTime)
		s.check("after "+faults[i].name, s.run(window))
	}
}

func (s *scenario) run(d time.Duration) int64 {
	return s.offer(s.t.Context(), usualRate, d, mixedDeadlines...)
}

func (s *scenario) check(when string, finished int64) {
	s.t.Logf("%s: %d finished, against %d", when, finished, s.usual)
	if finished*10 < s.usual*9 {
		s.t.Errorf("%s, finished work is below 90 %%; repeat: RAFTLOCK_LONG=1 go test ./tests/progress -run '%s$'", when, s.t.Name())
	}
}

func (s *scenario) delayDisks(d time.Duration) {
	for i := range 3 {
		s.cluster.DelayDisk(i, d, 0)
	}
}
