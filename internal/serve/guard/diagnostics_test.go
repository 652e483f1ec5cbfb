package guard

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/pb"
)

// historian has a history in which all that billing may not see is called secret.
type historian struct {
	backend.Backend
	report *pb.ReportRequest
}

func (*historian) GetHistory(context.Context) (*pb.History, error) {
	mixed := func() *pb.Deadlock {
		return &pb.Deadlock{Links: []*pb.Deadlock_Link{{LockId: "bills/1", Holder: "billing::web", WaitsFor: "secret"}, {LockId: "secret", Holder: "secret", WaitsFor: "bills/1"}}}
	}
	foreign := &pb.Deadlock{Links: []*pb.Deadlock_Link{{LockId: "secret", WaitsFor: "secret"}}}
	return &pb.History{
		Contended: []*pb.Contention{{LockId: "secret"}, {LockId: "bills/1", LongestHolder: "billing::web"}},
		Deadlocks: []*pb.Deadlock{foreign, mixed()},
		Blockages: []*pb.Blockage{{LockId: "secret"}, {LockId: "bills/1"}},
		Events: []*pb.Event{
			{Kind: pb.Event_EXPIRY, LockId: "secret"}, {Kind: pb.Event_FORCED_RELEASE, LockId: "secret"}, {Kind: pb.Event_DEADLOCK, Deadlock: foreign}, {Kind: 99, Reason: "secret"},
			{Kind: pb.Event_EXPIRY, LockId: "bills/1", Holder: "billing::web"}, {Kind: pb.Event_DEADLOCK, Deadlock: mixed()}, {Kind: pb.Event_LEADER_CHANGE},
			{Kind: pb.Event_RELEASE_AT_RESTART, LockId: "secret"}, {Kind: pb.Event_INSTANCE_LOST, Reason: "secret has died"}, {Kind: pb.Event_TAKEOVER},
		},
	}, nil
}

func (h *historian) Report(_ context.Context, req *pb.ReportRequest) error {
	h.report = req
	return nil
}

func asBilling(t *testing.T, method string) context.Context {
	ctx, err := NewGate(func(context.Context, access.Call) (access.Rights, error) {
		return access.Rights{Identity: "billing", Lock: []string{"*"}, Look: []string{"bills/*"}}, nil
	}, nil).Admit(t.Context(), Call{Call: access.Call{Method: method}})
	if err != nil {
		t.Fatal(err)
	}
	return ctx
}

func TestHistoryHasOnlyLocksThatTheCallerMayLookAt(t *testing.T) {
	h, err := NewClient(new(historian)).GetHistory(asBilling(t, pb.Diagnostics_GetHistory_FullMethodName))
	if err != nil || strings.Contains(h.String(), "secret") || strings.Contains(h.String(), "billing::") ||
		len(h.Contended) != 1 || len(h.Blockages) != 1 || len(h.Events) != 4 || len(h.Deadlocks) != 1 || !h.Deadlocks[0].Partial {
		t.Errorf("the history is %v, and the error %v", h, err)
	}
}

func TestAdministratorSeesLostInstances(t *testing.T) {
	all := &pb.History{Events: []*pb.Event{{Kind: pb.Event_INSTANCE_LOST}}}
	if h := new(caller).visibleHistory(&access.Rights{Administer: true}, all); len(h.Events) != 1 {
		t.Errorf("the history is %v", h)
	}
}

func TestReportSpeaksOnlyForItsIdentity(t *testing.T) {
	member := new(historian)
	err := NewClient(member).Report(asBilling(t, pb.Diagnostics_Report_FullMethodName), &pb.ReportRequest{
		Waits: []*pb.NestedWait{{ClientId: "shop::web", Holder: "shop::web"}}, Losses: []*pb.Loss{{Holder: "shop::web", ReleasedLockId: "secret"}},
	})
	if err != nil || strings.Count(member.report.String(), `"billing::shop::web"`) != 3 || member.report.Losses[0].ReleasedLockId != "" {
		t.Errorf("the member gets %v, and the error is %v", member.report, err)
	}
}

func TestReportKeepsTheReasonOfALoss(t *testing.T) {
	for _, loss := range []*pb.Loss{{NotRenewed: true}, {SchedulingDelay: durationpb.New(time.Second)}, {Paused: durationpb.New(time.Second)}} {
		member := new(historian)
		err := NewClient(member).Report(asBilling(t, pb.Diagnostics_Report_FullMethodName), &pb.ReportRequest{Losses: []*pb.Loss{loss}})
		if err != nil || diagnostics.Explain(member.report.Losses[0]) != diagnostics.Explain(loss) {
			t.Errorf("for %v, the member gets %v, and the error is %v", loss, member.report, err)
		}
	}
}
