package blackbox_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/serve/deadlock"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// outerHolds hold a lock, return its name, and wait for "z" inside it.
var outerHolds = map[string]func(s scene, c client.Client) string{
	"Do":  func(s scene, c client.Client) string { s.do(c, "a", thenTakes(c, "z")); return "a" },
	"And": func(s scene, c client.Client) string { s.do(c, "a", lasts(0), client.And("z")); return "a" },
	"two levels": func(s scene, c client.Client) string {
		s.do(c, "a", func(ctx context.Context, _ int64) error { return client.Do(ctx, c, "between", thenTakes(c, "z")) })
		return "a"
	},
	"Lead": func(s scene, c client.Client) string {
		s.start(func() error { return client.Lead(s.ctx, c, "a", thenTakes(c, "z")) })
		return "a"
	},
	"job": func(s scene, c client.Client) string {
		s.start(func() error {
			return schedule.Run(s.ctx, c, "a", "@every 1s", func(ctx context.Context, _ time.Time, token int64) error { return thenTakes(c, "z")(ctx, token) })
		})
		return "a"
	},
	"Spread": func(s scene, c client.Client) string {
		s.start(func() error {
			return group.Spread(s.ctx, c, "g", []string{"a"}, func(ctx context.Context, _ string, token int64) error { return thenTakes(c, "z")(ctx, token) })
		})
		return grouprecord.ItemLock("g", "a")
	},
	"mutex": func(s scene, c client.Client) string { return underMutex(s, mutex.New(c)) },
	"Keep":  func(s scene, c client.Client) string { return underMutex(s, mutex.New(c, mutex.Keep(time.Minute))) },
}

// underMutex lets a caller without holds start the set's request for "z".
func underMutex(s scene, set *mutex.Set) string {
	s.start(func() error { <-s.ctx.Done(); return set.Close(context.Background()) })
	s.start(func() error { return set.Do(s.ctx, "z", lasts(0)) })
	time.Sleep(time.Second)
	s.start(func() error {
		return set.Do(s.ctx, "a", func(ctx context.Context, _ int64) error { return set.Do(ctx, "z", lasts(0)) })
	})
	return "a"
}

func TestCycleAcrossInstancesIsNamedAfterFiveSeconds(t *testing.T) {
	for name, hold := range outerHolds {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				d := testcluster.Deploy(s.T, 4)
				voter := d.Settle()[0].Node()
				one, other := d.Instances()[1], d.Instances()[3]
				z, err := client.Hold(s.ctx, other.Client(), "z")
				if err != nil {
					s.Fatal(err)
				}
				defer func() { _ = z.Release(s.ctx) }()
				outer := hold(s, one.Client())
				time.Sleep(15 * time.Second)
				s.start(func() error { return client.Do(z.Context(), other.Client(), outer, lasts(0)) })
				time.Sleep(4900 * time.Millisecond)
				if found := s.history(voter).Deadlocks; len(found) != 0 {
					s.Fatalf("too early: %v", found)
				}
				time.Sleep(700 * time.Millisecond)
				want := fmt.Sprintf(`%s holds %q and waits for "z"; %s holds "z" and waits for %[2]q`, one.Name(), outer, other.Name())
				if found := s.history(voter).Deadlocks; len(found) != 1 || deadlock.Describe(found[0]) != want {
					s.Errorf("found %v, want: %s", found, want)
				}
			})
		})
	}
}

func TestDeadlockOutlastsTheLeaderAndIsRememberedOnce(t *testing.T) {
	inScene(t, func(s scene) {
		c := testcluster.New(s.T, 3, testcluster.WithGRPC())
		local, remote := follower(c, 1).Client(), c.Dial(c.ClientConfig())
		s.do(local, "a", thenTakes(local, "b", client.WithWait(50*time.Second)))
		s.start(func() error {
			return client.RunWithLock(s.ctx, remote, "b", "billing", 30*time.Second, 10*time.Second, func(ctx context.Context) error { return thenTakes(remote, "a")(ctx, 0) })
		})
		check := func(when string, want int) {
			leader := c.Node(c.Leader())
			if h := s.history(leader); len(h.Deadlocks) != want || leader.Metrics(s.ctx).Locks.Deadlocks != want || len(s.events(leader, pb.Event_DEADLOCK)) != 1 {
				s.Errorf("%s: want %d deadlocks and one event: %v", when, want, h)
			}
		}
		time.Sleep(20 * time.Second)
		check("at first", 1)
		c.CrashLeader()
		time.Sleep(20 * time.Second)
		check("at the next leader", 1)
		time.Sleep(20 * time.Second)
		check("after a timeout", 0)
	})
}

func TestDeadlockIsLoggedOnceAndNotBroken(t *testing.T) {
	inScene(t, func(s scene) {
		var log testlog.Buffer
		node, err := raftlock.Open(raftlock.Config{Name: "n1", Storage: raftlock.NewMemoryStorage(), Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			s.Fatal(err)
		}
		s.Cleanup(func() { _ = node.Close() })
		c := node.Client()
		s.do(c, "a", thenTakes(c, "b"))
		s.do(c, "b", thenTakes(c, "a"))
		time.Sleep(3 * time.Minute)
		if text := log.String(); strings.Count(text, "deadlock:") != 1 || !strings.Contains(text, "same order") || node.Metrics(s.ctx).Locks.Waiters != 2 {
			s.Errorf("%d waiters, and the log:\n%s", node.Metrics(s.ctx).Locks.Waiters, text)
		}
	})
}

func TestLongQueueOfNestedCallsIsNoDeadlock(t *testing.T) {
	inScene(t, func(s scene) {
		node := follower(testcluster.New(s.T, 3), 1)
		c := node.Client()
		s.do(c, "slow", lasts(30*time.Second))
		for i := range 30 {
			s.do(c, fmt.Sprint("order-", i%20), thenTakes(c, "slow"))
		}
		time.Sleep(time.Minute)
		if events := s.events(node, pb.Event_DEADLOCK); len(events) != 0 || s.history(node).Contended[0].Waits < 20 {
			s.Errorf("the history is %v", s.history(node))
		}
	})
}

func TestCallThatOutlivesItsUseOfAKeptLockIsNotInsideIt(t *testing.T) {
	inScene(t, func(s scene) {
		node := testcluster.New(s.T, 1).Node(0)
		c := node.Client()
		set := mutex.New(c, mutex.Keep(time.Minute))
		defer func() { _ = set.Close(s.ctx) }()
		s.do(c, "b", thenTakes(c, "a"))
		err := set.Do(s.ctx, "a", func(ctx context.Context, _ int64) error {
			s.start(func() error { return thenTakes(c, "b")(context.WithoutCancel(ctx), 0) })
			return nil
		})
		if err == nil {
			err = set.Do(s.ctx, "a", lasts(20*time.Second))
		}
		if events := s.events(node, pb.Event_DEADLOCK); err != nil || len(events) != 0 {
			s.Errorf("the events are %v, and the error is %v", events, err)
		}
	})
}
