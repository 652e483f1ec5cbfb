package overview_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/schedule"
)

func TestCallerBehindAHungJobIsNoStandby(t *testing.T) {
	inScene(t, func(s scene) {
		clients := make(chan client.Client, 2)
		clients <- s.Client()
		clients <- s.Client()
		s.repeat(2, time.Hour, func(ctx context.Context, _ client.Client) {
			hang := func(ctx context.Context, _ time.Time, _ int64) error { <-ctx.Done(); return nil }
			_ = schedule.Run(ctx, <-clients, "close", "* * * * *", hang, schedule.WithLock(client.And("ledger"))) // it ends with the test
		})
		time.Sleep(110 * time.Second)
		if v := s.read(""); v.State != overview.OK {
			s.Errorf("with only a standby: %v", v.Findings)
		}
		s.repeat(2, time.Hour, do("ledger", 0))
		time.Sleep(31 * time.Second)
		if v := s.read(""); !finds(v, `"ledger"`) || !finds(v, "blocks 2 waiters") || !finds(v, `which runs the job "close"`) || v.Locks[0].Lead {
			s.Errorf("%v %+v", v.Findings, v.Locks)
		}
	})
}

func TestSharedLockStaysStuckUntilItsLastShareEnds(t *testing.T) {
	inScene(t, func(s scene) {
		s.repeat(3, time.Hour, do("a", time.Hour, client.Shared()))
		time.Sleep(time.Second)
		s.repeat(1, 5*time.Second, do("a", 0, client.WithWait(3*time.Second), client.WithClientID("writer")))
		time.Sleep(45 * time.Second)
		for shares := 3; shares > 0; shares-- {
			v := s.read("")
			if v.State != overview.Warning || strings.Count(v.Findings[0].Command, "raftlock release") != shares || !finds(v, "last callers that gave up: writer.") {
				s.Fatalf("with %d shares: %v", shares, v.Findings)
			}
			if _, err := s.Client().Release(s.Context(), &client.ReleaseRequest{LockID: "a", ClientID: v.Locks[0].Holder, Version: v.Locks[0].Token, Force: true}); err != nil {
				s.Fatal(err)
			}
			time.Sleep(time.Duration(shares*shares) * time.Second)
		}
		if v := s.read(""); v.State != overview.OK || s.oldestWait() > 0 {
			s.Errorf("afterwards: %v, and the metric is %v", v.Findings, s.oldestWait())
		}
	})
}

func TestWarningStaysWhenItsWaiterGivesUp(t *testing.T) {
	for _, wait := range []time.Duration{31200, 31700} { // in either half of the history's period
		inScene(t, func(s scene) {
			s.hold("a", "web-1", time.Hour, 0)
			s.repeat(1, time.Hour, do("a", 0, client.WithWait(wait*time.Millisecond)))
			time.Sleep(28 * time.Second)
			ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
			defer cancel()
			warned := false
			for v := range overview.Follow(ctx, s.Node(s.viewer).Client(), "") {
				if warned && v.State == overview.OK {
					s.Error("the warning has vanished")
				}
				warned = v.State == overview.Warning
			}
			if !warned {
				s.Error("no warning")
			}
		})
	}
}
