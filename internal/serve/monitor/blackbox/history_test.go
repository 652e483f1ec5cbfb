package blackbox_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

func TestSlowLockIsFoundLaterAtEveryMember(t *testing.T) {
	inScene(t, func(s scene) {
		c := testcluster.New(s.T, 3)
		locks := follower(c, 1).Client()
		for range 2 { // standbys
			s.start(func() error { return client.Lead(s.ctx, locks, "election", lasts(15*time.Second)) })
			s.do(locks, grouprecord.ItemLock("g", "a"), lasts(15*time.Second), client.WithMetadata(grouprecord.Holder{ID: "web"}.Encode()))
		}
		for range 3 {
			s.do(locks, "invoices", lasts(5*time.Second), client.WithClientID("export"))
			time.Sleep(time.Second)
			s.do(locks, "invoices", lasts(10*time.Second)) // the longest hold, but nobody waits for it
			s.do(locks, "invoices", lasts(0), client.WithWait(time.Second))
			time.Sleep(19 * time.Second)
		}
		before := s.history(follower(c, 0))
		for n := 1; n < 3; n++ {
			if other := s.history(follower(c, n)); !proto.Equal(other, before) {
				s.Errorf("a follower has %v, and the leader %v", other, before)
			}
		}
		c.CrashLeader()
		time.Sleep(5 * time.Minute)
		h := s.history(c.Node(c.Leader()))
		if len(h.Contended) != 1 || !proto.Equal(h.Since, before.Since) || len(h.Notes) != 0 {
			s.Fatalf("the history is %v", h)
		}
		got := h.Contended[0]
		if got.Waits != 6 || got.TimedOut != 3 || got.TotalWait.Seconds != 14 || got.LongestWait.Seconds != 4 || got.LongestHold.Seconds != 5 || got.LongestHolder != "export" {
			s.Errorf("the lock has %v", got)
		}
	})
}

func TestLongestShareCountsAlthoughItsEndServesNobody(t *testing.T) {
	inScene(t, func(s scene) {
		node := testcluster.New(s.T, 1).Node(0)
		s.do(node.Client(), "index", lasts(9*time.Second), client.Shared(), client.WithClientID("long"))
		time.Sleep(7 * time.Second)
		s.do(node.Client(), "index", lasts(3*time.Second), client.Shared())
		s.start(func() error { return thenTakes(node.Client(), "index")(s.ctx, 0) })
		time.Sleep(5 * time.Second)
		if got := s.history(node).Contended[0]; got.LongestHolder != "long" {
			s.Errorf("the lock has %v", got)
		}
	})
}

func TestHolderAndClusterSayWhyALockWasLost(t *testing.T) {
	const ttl = 6 * time.Second
	type fault = func(*testcluster.Client)
	for way, hold := range map[string]func(context.Context, client.Client) error{
		"Do": func(ctx context.Context, c client.Client) error {
			return client.Do(ctx, c, "a", lasts(time.Hour), client.WithTTL(ttl))
		},
		"RunWithLock": func(ctx context.Context, c client.Client) error {
			return client.RunWithLock(ctx, c, "a", "web", ttl, ttl/3, func(ctx context.Context) error { return lasts(time.Hour)(ctx, 0) })
		},
	} {
		for why, faults := range map[string][2]fault{
			"process was paused":          {(*testcluster.Client).Pause, (*testcluster.Client).Resume},
			"could not reach the cluster": {(*testcluster.Client).Cut, (*testcluster.Client).Mend},
		} {
			t.Run(way+"/"+why, func(t *testing.T) {
				inScene(t, func(s scene) {
					c, log, ended := testcluster.New(s.T, 3, testcluster.WithGRPC()), new(testlog.Buffer), make(chan error, 1)
					cfg := c.ClientConfig()
					cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
					holder := c.Dial(cfg)
					go func() { ended <- hold(s.ctx, holder) }()
					time.Sleep(3 * time.Second)
					faults[0](holder)
					time.Sleep(20 * time.Second)
					if events := s.events(c.Node(0), pb.Event_EXPIRY); len(events) != 1 || !strings.Contains(events[0].Reason, "has not said why") {
						s.Errorf("during the fault, the events are %v", events)
					}
					faults[1](holder)
					if err := <-ended; !errors.Is(err, client.ErrLockLost) || !strings.Contains(err.Error(), why) {
						s.Errorf("the holder's error is: %v", err)
					}
					time.Sleep(20 * time.Second)
					c.CrashLeader()
					if events := s.events(c.Node(c.Leader()), pb.Event_EXPIRY); len(events) != 1 || !strings.Contains(events[0].Reason, why) || strings.Count(log.String(), why) != 1 {
						s.Errorf("the events are %v, and the holder's log is:\n%s", events, log)
					}
				})
			})
		}
	}
}

// The longer the TTL, the longer a renewal waits for its answer.
func TestRenewalThatTimesOutIsNoPause(t *testing.T) {
	for _, ttl := range []time.Duration{15 * time.Second, 30 * time.Second} {
		inScene(t, func(s scene) {
			c := testcluster.New(s.T, 3)
			err := client.Do(s.ctx, c.Node(0).Client(), "a", func(ctx context.Context, token int64) error {
				c.Isolate(0)
				return lasts(time.Hour)(ctx, token)
			}, client.WithTTL(ttl))
			if !errors.Is(err, client.ErrLockLost) || !strings.Contains(err.Error(), "could not reach the cluster") {
				s.Errorf("with a TTL of %v, the error is: %v", ttl, err)
			}
		})
	}
}

func TestForcedReleaseAndLeaderChangesHaveReasons(t *testing.T) {
	inScene(t, func(s scene) {
		c := testcluster.New(s.T, 3)
		locks := c.Node(c.Leader()).Client()
		res, err := locks.Acquire(s.ctx, &client.AcquireRequest{LockID: "a", ClientID: "web"})
		if err == nil {
			_, err = locks.Release(s.ctx, &client.ReleaseRequest{LockID: "a", ClientID: "web", Version: res.Lock.Version, Force: true, Reason: "it \xffhangs\n"})
		}
		if err != nil {
			s.Fatal(err)
		}
		change := func(want string) {
			time.Sleep(5 * time.Second)
			leader := c.Node(c.Leader())
			forced := s.events(leader, pb.Event_FORCED_RELEASE)
			if len(forced) != 1 || forced[0].Reason != "released by the host program: it hangs" || !strings.Contains(s.events(leader, pb.Event_LEADER_CHANGE)[0].Reason, want) {
				s.Errorf("want %q and a forced release: %v", want, s.history(leader))
			}
		}
		c.TransferLeadership((c.Leader() + 1) % 3)
		change("handed over")
		old := c.Leader()
		c.Isolate(old)
		change("fallen silent")
		if h := s.history(c.Node(old)); len(h.Notes) != 1 || !strings.Contains(h.Notes[0], "no leader answers") || len(h.Events) < 2 {
			s.Errorf("a member that is cut off has %v", h)
		}
		c.Heal()
		time.Sleep(5 * time.Second)
		c.CrashLeader()
		change("had stopped")
	})
}

func TestForcedReleaseReachesASlowMember(t *testing.T) {
	inScene(t, func(s scene) {
		c := testcluster.New(s.T, 3)
		slow, origin := (c.Leader()+1)%3, (c.Leader()+2)%3
		c.Delay(origin, slow, 2*time.Second, 0)
		locks := c.Node(origin).Client()
		res, err := locks.Acquire(s.ctx, &client.AcquireRequest{LockID: "a", ClientID: "web"})
		if err == nil {
			_, err = locks.Release(s.ctx, &client.ReleaseRequest{LockID: "a", ClientID: "web", Version: res.Lock.Version, Force: true})
		}
		time.Sleep(10 * time.Second)
		c.TransferLeadership(slow)
		if events := s.events(c.Node(slow), pb.Event_FORCED_RELEASE); err != nil || len(events) != 1 {
			s.Errorf("the events are %v, and the error is %v", events, err)
		}
	})
}

func TestInvalidReportIsRefused(t *testing.T) {
	inScene(t, func(s scene) {
		service, long := diagnostics.Of(testcluster.New(s.T, 1).Node(0).Client()), strings.Repeat("x", 257)
		for _, req := range []*pb.ReportRequest{
			{Losses: []*pb.Loss{{Holder: long}}},
			{Waits: []*pb.NestedWait{{LockId: "a", ClientId: "web", Holder: "web", RequestId: long}}},
		} {
			if err := service.Report(s.ctx, req); !errors.Is(err, client.ErrInvalidArgument) {
				s.Errorf("the error is %v", err)
			}
		}
	})
}

func TestSlowWorkIsNotShownAsACrash(t *testing.T) {
	inScene(t, func(s scene) {
		const why = "the holder was running"
		c, log := testcluster.New(s.T, 3, testcluster.WithGRPC()), new(testlog.Buffer)
		cfg := c.ClientConfig()
		cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
		locks := c.Dial(cfg)
		for lock, work := range map[string]time.Duration{"slow": time.Hour, "in time": 0} {
			s.start(func() error {
				return client.DoWithLock(s.ctx, locks, lock, "web", time.Second, func(context.Context) error { return lasts(work)(s.ctx, 0) })
			})
			s.do(locks, lock+" with a limit", func(context.Context, int64) error { return lasts(work)(s.ctx, 0) }, client.WithTTL(time.Second), client.WithMaxHold(time.Second))
		}
		time.Sleep(10 * time.Second)
		if events := s.events(c.Node(0), pb.Event_EXPIRY); len(events) != 2 || strings.Count(events[0].Reason+events[1].Reason, why) != 2 || strings.Count(log.String(), why) != 2 {
			s.Errorf("the events are %v, and the holder's log is:\n%s", events, log)
		}
	})
}

func TestHistoryAdmitsWhatARestartHasDropped(t *testing.T) {
	inScene(t, func(s scene) {
		c := testcluster.New(s.T, 1)
		_ = client.DoWithLock(s.ctx, c.Client(), "a", "web", time.Second, func(context.Context) error { return lasts(5*time.Second)(s.ctx, 0) })
		c.Crash(0)
		c.Restart(0)
		time.Sleep(5 * time.Second)
		if notes := s.history(c.Node(0)).Notes; len(notes) != 1 || !strings.Contains(notes[0], "Earlier deadlocks") {
			s.Errorf("the notes are %q", notes)
		}
		if events := s.events(c.Node(0), pb.Event_EXPIRY); len(events) != 1 || !strings.Contains(events[0].Reason, "before this member started") {
			s.Errorf("the events are %v", events)
		}
		time.Sleep(61 * time.Minute)
		if notes := s.history(c.Node(0)).Notes; len(notes) != 0 {
			s.Errorf("an hour later, the notes are %q", notes)
		}
	})
}
