package overview_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/testcluster"
)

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

func TestFollowListsABusyTableAboutTwiceASecond(t *testing.T) {
	inScene(t, func(s scene) {
		ctx, cancel := context.WithTimeout(s.Context(), 5200*time.Millisecond)
		defer cancel()
		var changing sync.WaitGroup
		defer changing.Wait()
		changing.Go(func() {
			for i := range 90 {
				s.hold(fmt.Sprint(i), "web-1", time.Hour, 0)
				time.Sleep(50 * time.Millisecond)
			}
		})
		counts := map[int]bool{}
		for view := range overview.Follow(ctx, s.Node(s.viewer).Client(), "") {
			counts[len(view.Locks)] = true
		}
		if len(counts) < 10 || len(counts) > 14 || !counts[90] {
			s.Errorf("in 5 s, the views had these numbers of locks: %v", counts)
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

func TestOutageShowsNoWrongNumberAndNoOldFinding(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("a", "web-1", time.Hour, 1)
		s.runJob("report", "@daily", func() error { return nil })
		time.Sleep(31 * time.Second)
		s.took(func() { s.Isolate(s.viewer) }, func(v overview.View) bool {
			if v.LocksError == "" {
				return false
			}
			if !v.CountsHidden || v.Held != 0 || finds(v, "has held") || len(v.Jobs) != 1 || time.Since(v.ReadAt) < time.Second || time.Since(v.ReadAt) > 5*time.Second {
				s.Errorf("%+v", v)
			}
			return true
		})
		if v := s.read(""); !v.CountsHidden || v.Held != 0 || !v.ReadAt.IsZero() {
			s.Errorf("a new viewer gets %+v", v)
		}
	})
}

func TestFollowKeepsTheLastLocksWithoutALeader(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("a", "web-1", time.Hour, 0)
		s.took(func() { s.Isolate(s.viewer) }, func(v overview.View) bool { return v.LocksError != "" && len(v.Locks) == 1 })
	})
}
