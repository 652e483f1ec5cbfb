package overview_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

type withHistory struct {
	overview.Source
	history *pb.History
}

func (s withHistory) GetHistory(context.Context) (*pb.History, error) { return s.history, nil }

type withoutHistory struct{ overview.Source }

func (withoutHistory) GetHistory(ctx context.Context) (*pb.History, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestHistoryThatCannotBeReadIsAWarning(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("invoices", "web-1", time.Hour, 0)
		v := overview.Read(s.Context(), withoutHistory{s.Node(s.viewer).Client()}, "")
		if v.State != overview.Warning || !finds(v, "The history cannot be read") || !finds(v, "events are missing") || len(v.Locks) != 1 {
			s.Errorf("%s: %v, with the locks %v", v.State, v.Findings, v.Locks)
		}
		if v := s.read(""); v.State != overview.OK {
			s.Errorf("with a history: %v", v.Findings)
		}
	})
}

func TestSearchFindsHistoryBeyondTheLimits(t *testing.T) {
	cycle := &pb.Deadlock{Links: []*pb.Deadlock_Link{{LockId: "ledger", WaitsFor: "stock"}, {LockId: "stock", WaitsFor: "ledger"}}}
	all := &pb.History{Deadlocks: []*pb.Deadlock{cycle}}
	for i := range 30 {
		name := fmt.Sprint("order/", i)
		all.Contended = append(all.Contended, &pb.Contention{LockId: name})
		all.Events = append(all.Events, &pb.Event{Kind: pb.Event_EXPIRY, LockId: name, Holder: fmt.Sprint("web-", i)})
	}
	all.Events = append(all.Events, &pb.Event{Kind: pb.Event_LEADER_CHANGE}, &pb.Event{Kind: pb.Event_DEADLOCK, Deadlock: cycle})
	synctest.Test(t, func(t *testing.T) {
		from := withHistory{testcluster.New(t, 1).Node(0).Client(), all}
		type counts struct{ contended, events, matching, deadlocks int }
		for search, want := range map[string]counts{
			"":         {10, 12, 32, 1},
			"/29":      {1, 1, 1, 1},
			"order/?5": {2, 2, 2, 1},
			"o*":       {10, 10, 30, 1},
			"stock":    {0, 1, 1, 1},
			"order.":   {0, 0, 0, 1}, // no search hides a deadlock
		} {
			h := overview.Read(t.Context(), from, search).History
			if got := (counts{len(h.Contended), len(h.Events), h.MatchingEvents, len(h.Deadlocks)}); got != want {
				t.Errorf("the search %q finds %+v, want %+v", search, got, want)
			}
		}
	})
}

func TestExpiriesOfAProcessHaveOneRowForEachCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		recorder := observe.New(clock.Clock{}, slog.New(slog.DiscardHandler))
		for token := range int64(9) {
			lasted := durationpb.New(time.Duration(token+1) * time.Second)
			loss := []*pb.Loss{{Paused: lasted}, {SchedulingDelay: lasted}, {}}[token%3]
			loss.Holder, loss.Token = "web-1", token
			recorder.Remember(&pb.Event{Kind: pb.Event_EXPIRY, LockId: fmt.Sprint("order/", token), Holder: loss.Holder, Token: token})
			recorder.ExplainLoss(loss)
		}
		events := overview.ReadHistory(t.Context(), withHistory{history: recorder.History()}, func(string) bool { return true }).Events
		if len(events) != 3 || slices.ContainsFunc(events, func(e overview.Event) bool { return e.More != 2 }) {
			t.Errorf("want three rows of three locks, but the events are %+v", events)
		}
	})
}

func TestLostItemsOfAGroupDoNotHideALostLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, log := testcluster.New(t, 1, testcluster.WithGRPC()), new(testlog.Buffer)
		cfg := cluster.ClientConfig()
		cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
		holder := cluster.Dial(cfg)
		hold := func(lock string, ttl time.Duration) {
			if _, err := client.Hold(t.Context(), holder, lock, client.WithTTL(ttl)); err != nil {
				t.Fatal(err)
			}
		}
		hold("invoices", 6*time.Second)
		for i := range time.Duration(250) { // some expire before it, and most after it
			hold(grouprecord.ItemLock("shop", i.String()), 5*time.Second+i*30*time.Millisecond)
		}
		holder.Pause()
		time.Sleep(20 * time.Second)
		holder.Resume()
		time.Sleep(5 * time.Second)
		events := overview.Read(t.Context(), cluster.Node(0).Client(), "").History.Events
		if len(events) != 3 || events[0].More != 249 || events[1].Lock != "invoices" || !strings.Contains(events[1].Reason, "process was paused") {
			t.Errorf("want the group, the lock and the first election, but the events are %+v", events)
		}
		if !strings.Contains(log.String(), "lock=invoices") {
			t.Errorf("the holder's log is:\n%s", log)
		}
	})
}
