package overview_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

type withHistory struct {
	overview.Source
	history *pb.History
}

func (s withHistory) GetHistory(context.Context) (*pb.History, error) { return s.history, nil }

func TestSearchFindsHistoryBeyondTheLimits(t *testing.T) {
	cycle := &pb.Deadlock{Links: []*pb.Deadlock_Link{{LockId: "ledger", WaitsFor: "stock"}, {LockId: "stock", WaitsFor: "ledger"}}}
	all := &pb.History{Deadlocks: []*pb.Deadlock{cycle}}
	for i := range 30 {
		name := fmt.Sprint("order/", i)
		all.Contended = append(all.Contended, &pb.Contention{LockId: name})
		all.Events = append(all.Events, &pb.Event{Kind: pb.Event_EXPIRY, LockId: name})
	}
	all.Events = append(all.Events, &pb.Event{Kind: pb.Event_LEADER_CHANGE}, &pb.Event{Kind: pb.Event_DEADLOCK, Deadlock: cycle})
	synctest.Test(t, func(t *testing.T) {
		from := withHistory{testcluster.New(t, 1).Node(0).Client(), all}
		type counts struct{ contended, events, matching, deadlocks int }
		for search, want := range map[string]counts{
			"":         {10, 12, 32, 1},
			"/29":      {1, 1, 1, 0},
			"order/?5": {2, 2, 2, 0},
			"o*":       {10, 10, 30, 0},
			"stock":    {0, 1, 1, 1},
			"order.":   {},
		} {
			h := overview.Read(t.Context(), from, search).History
			if got := (counts{len(h.Contended), len(h.Events), h.MatchingEvents, len(h.Deadlocks)}); got != want {
				t.Errorf("the search %q finds %+v, want %+v", search, got, want)
			}
		}
	})
}
