package busyhost

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

const instances, delay = 3, 600 * time.Millisecond

// service is three instances with Join. No test here may be parallel: the delay is the process's.
type service struct {
	*testcluster.Cluster
	t     *testing.T
	locks [instances]client.Client
}

func inService(t *testing.T, test func(*testing.T, service)) {
	defer runqueue.SetVirtualDelay(0)
	synctest.Test(t, func(t *testing.T) {
		s := service{Cluster: testcluster.New(t, instances, testcluster.WithSeed(testsize.Seed(t)), func(c *testcluster.Cluster) {
			clusterhooks.Of(c).UseJoin()
			clusterhooks.Of(c).DisableRest()
		}), t: t}
		for i := range instances {
			s.locks[i] = clusterhooks.Of(s.Cluster).JoinClient(i)
			if err := s.hold(i, "first", time.Minute, time.Second); err != nil {
				t.Fatal(err)
			}
		}
		defer s.setDelay(0)
		test(t, s)
	})
}

func (s service) setDelay(d time.Duration) {
	runqueue.SetVirtualDelay(d)
	for from := range instances {
		s.DelayDisk(from, d/2, 0)
		for to := range instances {
			if to != from {
				s.Delay(from, to, 2*d, 0)
			}
		}
	}
}

func (s service) term(i int) uint64 { return s.Node(i).Metrics(s.t.Context()).Raft.Term }

func (s service) hold(i int, name string, ttl, work time.Duration) error {
	return client.Do(s.t.Context(), s.locks[i], name, func(ctx context.Context, _ int64) error {
		select {
		case <-ctx.Done():
		case <-time.After(work):
		}
		return nil
	}, client.WithTTL(ttl), client.WithWait(10*time.Second))
}

// timeFailover returns how long the others take to elect a leader after a fault of the old one.
func (s service) timeFailover(fault func(leader int)) time.Duration {
	old, begun := s.Leader(), time.Now()
	for fault(old); time.Since(begun) < time.Minute; time.Sleep(10 * time.Millisecond) {
		if s.Node((old+1)%instances).IsLeader() || s.Node((old+2)%instances).IsLeader() {
			break
		}
	}
	return time.Since(begun)
}

func TestSpikeCostsNoLeaderLockOrCall(t *testing.T) {
	inService(t, func(t *testing.T, s service) {
		term := s.term(0)
		var all sync.WaitGroup
		var failed, unhealthy atomic.Int32
		for i := range instances {
			all.Go(func() {
				if err := s.hold(i, fmt.Sprint("long", i), 10*time.Second, time.Minute); err != nil {
					t.Errorf("instance %d: %v", i, err)
				}
			})
		}
		time.AfterFunc(5*time.Second, func() { s.setDelay(delay) })
		time.AfterFunc(45*time.Second, func() { s.setDelay(0) })
		for n := range 600 {
			time.Sleep(100 * time.Millisecond)
			all.Go(func() {
				if _, err := s.locks[n%instances].Health(t.Context(), &client.HealthRequest{}); err != nil {
					unhealthy.Add(1)
				}
				if s.hold(n%instances, fmt.Sprint(n), 30*time.Second, 50*time.Millisecond) != nil {
					failed.Add(1)
				}
			})
		}
		if all.Wait(); s.term(0) != term || failed.Load() > 0 || unhealthy.Load() > 0 {
			t.Errorf("%d elections; %d calls and %d probes of 600 have failed", s.term(0)-term, failed.Load(), unhealthy.Load())
		}
	})
}

func TestKilledLeaderIsReplacedDuringASpike(t *testing.T) {
	inService(t, func(t *testing.T, s service) {
		s.setDelay(delay)
		time.Sleep(5 * time.Second)
		if took := s.timeFailover(s.Crash); took > 20*time.Second {
			t.Errorf("the failover took %v", took)
		}
	})
}

func TestLeaseDoesNotStretchAndItsLossNamesTheBusyHost(t *testing.T) {
	inService(t, func(t *testing.T, s service) {
		const ttl = 10 * time.Second
		leader := s.Leader()
		holder, begun := (leader+1)%instances, time.Now()
		runqueue.SetVirtualDelay(delay)
		held, err := client.Hold(t.Context(), s.locks[holder], "a", client.WithTTL(ttl))
		if err != nil {
			t.Fatal(err)
		}
		s.Isolate(holder)
		<-held.Context().Done()
		err = context.Cause(held.Context())
		if time.Since(begun) > ttl-delay || !errors.Is(err, client.ErrLockLost) || !strings.Contains(err.Error(), "host was busy") {
			t.Errorf("after %v, the holder is told: %v", time.Since(begun), err)
		}
		if err := s.hold(leader, "a", ttl, 0); err != nil || time.Since(begun) < ttl || time.Since(begun) > ttl+100*time.Millisecond {
			t.Errorf("after %v, the next caller gets: %v", time.Since(begun), err)
		}
		s.Heal()
		_ = held.Release(t.Context()) // it reports the loss again
	})
}
