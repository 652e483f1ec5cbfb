package overview_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/testcluster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// scene is a cluster of three in virtual time, seen from a follower.
type scene struct {
	*testing.T
	*testcluster.Cluster
	leader, viewer, third int
}

func inScene(t *testing.T, play func(s scene)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		for i := range 3 {
			<-cluster.Node(i).Ready()
		}
		leader := cluster.Leader()
		play(scene{t, cluster, leader, (leader + 1) % 3, (leader + 2) % 3})
	})
}

func (s scene) hold(lock, holder string, ttl time.Duration, waiters int) {
	s.Helper()
	locks := s.Node(s.leader).Client()
	if _, err := locks.Acquire(s.Context(), &client.AcquireRequest{LockID: lock, ClientID: holder, TTL: ttl}); err != nil {
		s.Fatal(err)
	}
	for i := range waiters {
		if _, err := locks.EnqueueWaiter(s.Context(), &client.EnqueueWaiterRequest{LockID: lock, ClientID: fmt.Sprint("w", i), Timeout: time.Hour}); err != nil {
			s.Fatal(err)
		}
	}
}

func (s scene) read(search string) overview.View {
	return overview.Read(s.Context(), s.Node(s.viewer).Client(), search)
}

func name(member int) string { return fmt.Sprint("n", member+1) }

func finds(v overview.View, text string) bool {
	return strings.Contains(fmt.Sprint(v.Findings), text)
}

// expect plays a fault, which returns the finding that must name it.
func expect(t *testing.T, fault string, state overview.Level, play func(s scene) string) {
	t.Run(fault, func(t *testing.T) {
		inScene(t, func(s scene) {
			want := play(s)
			if v := s.read(""); v.State != state || !finds(v, want) {
				s.Errorf("%s: %v; want %s: %s", v.State, v.Findings, state, want)
			}
		})
	})
}

func TestViewNamesTheCause(t *testing.T) {
	expect(t, "a slow disk of another member", overview.Warning, func(s scene) string {
		s.DelayDisk(s.third, 200*time.Millisecond, 0)
		for i := range 5 {
			s.hold(fmt.Sprint(i), "web-1", time.Hour, 0)
			time.Sleep(time.Second)
		}
		return name(s.third) + ": the disk is slow: a write takes 200ms"
	})
	expect(t, "another member is cut off", overview.Warning, func(s scene) string {
		s.Isolate(s.third)
		return name(s.third) + " does not answer"
	})
	expect(t, "this member is cut off", overview.Down, func(s scene) string {
		s.Isolate(s.viewer)
		time.Sleep(2 * time.Second)
		return name(s.viewer) + " reaches no other member"
	})
	expect(t, "a holder hangs", overview.Warning, func(s scene) string {
		s.hold("invoices", "web-1", time.Hour, 2)
		time.Sleep(31 * time.Second)
		return `web-1 has held "invoices" for 31s, and blocks 2 waiters`
	})
	expect(t, "a queue grows", overview.Warning, func(s scene) string {
		s.hold("invoices", "web-1", time.Hour, 20)
		return `The queue of "invoices" has 20 waiters`
	})
	expect(t, "a lock expired", overview.Warning, func(s scene) string {
		s.hold("invoices", "web-1", time.Second, 0)
		time.Sleep(2 * time.Second)
		return "1 lock expired"
	})
}

func TestCandidatesOfLeadAreNoFinding(t *testing.T) {
	inScene(t, func(s scene) {
		ctx, cancel := context.WithCancel(s.Context())
		var instances sync.WaitGroup
		defer instances.Wait()
		defer cancel()
		for range 2 {
			instances.Go(func() {
				_ = client.Lead(ctx, s.Node(s.leader).Client(), "scheduler", func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil })
			})
		}
		time.Sleep(time.Minute)
		if v := s.read(""); v.State != overview.OK || v.Waiters != 1 {
			s.Errorf("%s with %d waiters: %v", v.State, v.Waiters, v.Findings)
		}
		if oldest := s.Node(s.leader).Metrics(ctx).Locks.OldestWait; oldest != 0 {
			s.Errorf("the oldest waiter has waited for %v", oldest)
		}
	})
}

func TestSharedLockShowsItsOldestHolderAndHowMany(t *testing.T) {
	inScene(t, func(s scene) {
		for _, reader := range []string{"web-2", "web-1"} {
			req := &client.AcquireRequest{LockID: "a", ClientID: reader, RequestID: "r", Weight: 1, Limit: client.Unlimited}
			if _, err := s.Node(s.leader).Client().Acquire(s.Context(), req); err != nil {
				s.Fatal(err)
			}
		}
		if locks := s.read("").Locks; len(locks) != 1 || locks[0].Holder != "web-2" || locks[0].Holders != 2 {
			s.Errorf("the view has %+v", locks)
		}
	})
}

func TestFollowerShowsTheLagOfAMemberThatIsDown(t *testing.T) {
	inScene(t, func(s scene) {
		time.Sleep(time.Second)
		s.Crash(s.third)
		for i := range 7 {
			s.hold(fmt.Sprint(i), "web-1", time.Hour, 0)
		}
		members := s.read("").Members
		if m := members[s.third]; m.Answers || m.Lag == nil || *m.Lag != 7 {
			s.Errorf("the member that is down: %+v", m)
		}
		if m := members[s.leader]; m.Role != "Leader" || m.Lag == nil || *m.Lag != 0 {
			s.Errorf("the leader: %+v", m)
		}
	})
}

func TestViewSaysThatItLeavesOutQueues(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("payroll", "web-1", time.Hour, 30)
		for i := range 1000 {
			s.hold(fmt.Sprint("device-", i), "fleet", time.Hour, 1)
		}
		if v := s.read(""); !finds(v, "leaves out 1 queue,") {
			s.Errorf("the findings are %v", v.Findings)
		}
		if v := s.read("pay"); finds(v, "leaves out") || !finds(v, "has 30 waiters") {
			s.Errorf("after a search, the findings are %v", v.Findings)
		}
	})
}

func TestViewIsBoundedAndBeginsWithTheLongestQueue(t *testing.T) {
	inScene(t, func(s scene) {
		for i := range 120 {
			s.hold(fmt.Sprintf("device-%03d", i), "fleet", time.Hour, 0)
		}
		s.hold("y", "web-1", time.Hour, 1)
		s.hold("z", "web-1", time.Hour, 12)
		v := s.read("")
		if first := v.Locks[0]; len(v.Locks) != 100 || v.Matching != 122 || first.Name != "z" || len(first.Queue) != 10 || first.Waiters != 12 {
			s.Errorf("%d of %d locks, the first is %+v", len(v.Locks), v.Matching, first)
		}
		for search, want := range map[string]int{"ice-11": 10, "device-?19": 2, "ice-?19": 0, "y": 1} {
			if got := len(s.read(search).Locks); got != want {
				s.Errorf("%q finds %d locks, want %d", search, got, want)
			}
		}
	})
}

// took follows the cluster, changes it after a view, and returns how long it takes until a view shows it.
func (s scene) took(change func(), shows func(overview.View) bool) time.Duration {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	begun := time.Now().Add(1250 * time.Millisecond) // between two refreshes
	time.AfterFunc(time.Until(begun), change)
	for view := range overview.Follow(ctx, s.Node(s.viewer).Client(), "") {
		if shows(view) {
			return time.Since(begun)
		}
	}
	s.Fatal("no view shows the change")
	return 0
}

func TestFollowShowsAMemberThatIsGoneWithinTwoSeconds(t *testing.T) {
	for title, fault := range map[string]func(*testcluster.Cluster, int){
		"crash": (*testcluster.Cluster).Crash, "cut off": (*testcluster.Cluster).Isolate, "pause": (*testcluster.Cluster).Pause,
	} {
		t.Run(title, func(t *testing.T) {
			inScene(t, func(s scene) {
				took := s.took(func() { fault(s.Cluster, s.leader) }, func(v overview.View) bool { return finds(v, name(s.leader)+" does not answer") })
				if took < 0 || took > 2*time.Second {
					s.Errorf("took %v", took)
				}
			})
		})
	}
}

func TestFollowShowsAGrantBeforeTheNextRefresh(t *testing.T) {
	inScene(t, func(s scene) {
		took := s.took(func() { s.hold("a", "web-1", time.Hour, 0) }, func(v overview.View) bool { return len(v.Locks) == 1 })
		if took > 150*time.Millisecond {
			s.Errorf("took %v", took)
		}
	})
}

// counting notes the size of the largest listing.
type counting struct {
	overview.Source
	mu      sync.Mutex
	largest int
}

func (c *counting) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	result, err := c.Source.GetLocks(ctx, req)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.largest = max(c.largest, len(result.Locks))
	return result, err
}

// A table lists up to 100 000 free locks, and a member may have 32 viewers.
func TestFollowDoesNotReadTheLocksThatItDoesNotShow(t *testing.T) {
	inScene(t, func(s scene) {
		for i := range 50 {
			s.hold(fmt.Sprint("freed", i), "web-1", time.Second, 0)
		}
		time.Sleep(2 * time.Second)
		from := &counting{Source: s.Node(s.viewer).Client()}
		ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
		defer cancel()
		for range overview.Follow(ctx, from, "") {
		}
		if from.largest > 1 {
			s.Errorf("no lock is held, but a listing had %d", from.largest)
		}
	})
}

func TestFollowKeepsTheLastLocksWithoutALeader(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("a", "web-1", time.Hour, 0)
		s.took(func() { s.Isolate(s.viewer) }, func(v overview.View) bool { return v.LocksError != "" && len(v.Locks) == 1 })
	})
}
