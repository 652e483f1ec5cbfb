package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// The message has every field of diagnostics.proto, so the fixture pins that file's numbers, too.
func TestMessageOfVersion1(t *testing.T) {
	seconds := func(n int64) *durationpb.Duration { return &durationpb.Duration{Seconds: n} }
	cycle := &pb.Deadlock{Links: []*pb.Deadlock_Link{{LockId: "a", Holder: "web", Token: 7, WaitsFor: "b"}}, Partial: true}
	want := message{asks: true, report: &pb.ReportRequest{
		Waits:  []*pb.NestedWait{{LockId: "b", ClientId: "inner", RequestId: "r", Holder: "web", Token: 7, Waited: seconds(5)}},
		Losses: []*pb.Loss{{Holder: "web", Token: 6, Paused: seconds(9)}},
	}, history: &pb.History{
		Since: &timestamppb.Timestamp{Seconds: 1}, Until: &timestamppb.Timestamp{Seconds: 3}, Deadlocks: []*pb.Deadlock{cycle}, Notes: []string{"note"},
		Contended: []*pb.Contention{{
			LockId: "a", Waits: 3, TimedOut: 2, Cancelled: 1, TotalWait: seconds(8), LongestWait: seconds(4), LongestHold: seconds(5), LongestHolder: "web", WaitSeconds: []float32{8},
		}},
		Events: []*pb.Event{
			{Kind: pb.Event_EXPIRY, Time: &timestamppb.Timestamp{Seconds: 2}, LockId: "a", Holder: "web", Token: 6, Reason: "why"},
			{Kind: pb.Event_FORCED_RELEASE}, {Kind: pb.Event_LEADER_CHANGE}, {Kind: pb.Event_DEADLOCK, Deadlock: cycle},
		},
	}}
	fixture, err := os.ReadFile("testdata/message-1.json")
	if err != nil {
		t.Fatal(err)
	}
	if text, err := want.encode(); err != nil || string(text) != strings.TrimSpace(string(fixture)) {
		t.Errorf("encoded as %s (%v)", text, err)
	}
	if got, err := decode(fixture); err != nil || !got.asks || !proto.Equal(got.report, want.report) || !proto.Equal(got.history, want.history) {
		t.Errorf("decoded as %v (%v)", got, err)
	}
}

// besideMuteLeader returns a monitor whose leader ignores its messages.
func besideMuteLeader(t *testing.T) *Monitor {
	life := lifetime.New(clock.Clock{}, slog.New(slog.DiscardHandler))
	t.Cleanup(func() { life.End(lifetime.ErrClosed); life.Wait() })
	return New(Config{
		Name: "n1", Life: life, Recorder: observe.New(life.Clock, life.Logger),
		Leader: func() (string, string) { return "n2", "" },
		Send:   func(context.Context, string, []byte) ([]byte, error) { return nil, nil },
	})
}

func TestEmptyAnswerIsNoHistory(t *testing.T) {
	if h, err := besideMuteLeader(t).GetHistory(t.Context()); err != nil || !strings.Contains(fmt.Sprint(h.Notes), "no leader answers") {
		t.Errorf("the history is %v, and the error %v", h, err)
	}
}

func TestLargestHistoryFitsIntoAHello(t *testing.T) {
	m := besideMuteLeader(t)
	for i := range 500 {
		name, token, now := fmt.Sprintf("%7s%249d", []string{"", ":group:"}[i%2], i), int64(1<<62), timestamppb.Now()
		m.cfg.Recorder.Applied(&command.Entry{Wall: time.Now().Add(-time.Duration(i) * time.Second).UnixMicro()}, &fsm.Outcome{
			Events: []fsm.Event{{Lock: command.Lock{ID: name}}}, Waits: []fsm.Wait{{Waited: 1 << 40}},
			Ends: []fsm.End{{Lock: name, Owner: name, Caller: name, Token: token, Held: 1 << 40, How: fsm.Expired}}, Expired: 1,
		})
		cycle := &pb.Deadlock{Links: slices.Repeat([]*pb.Deadlock_Link{{LockId: name, Holder: name, Token: token, WaitsFor: name}}, 100)}
		m.deadlocks = append(m.deadlocks, cycle)
		m.cfg.Recorder.Remember(&pb.Event{Kind: pb.Event_DEADLOCK, Time: now, Deadlock: abridged(cycle)})
		m.cfg.Recorder.Remember(&pb.Event{Kind: pb.Event_FORCED_RELEASE, Time: now, LockId: name, Holder: name, Token: token, Reason: name + name})
		m.cfg.Recorder.Remember(&pb.Event{Kind: pb.Event_RELEASE_AT_RESTART, Time: now, LockId: name, Holder: name, Token: token, Reason: name[:100]})
		for _, kind := range []pb.Event_Kind{pb.Event_LEADER_CHANGE, pb.Event_INSTANCE_LOST, pb.Event_TAKEOVER} {
			m.cfg.Recorder.Remember(&pb.Event{Kind: kind, Time: now, Reason: name, Instance: name[:64]})
		}
	}
	const room = 1<<20 - 64<<10 // the hello has other fields
	if answer, err := m.Receive([]byte(`{"version":1,"asks":true}`)); err != nil || len(answer) > room || len(answer) < room/2 {
		t.Errorf("the answer has %d bytes (%v)", len(answer), err)
	}
}

func TestLossOnABusyHostKeepsItsFormat(t *testing.T) {
	const fixture = "\x0a\x03web\x10\x06\x22\x02\x08\x01"
	kept := withoutUnknownFields(&pb.Loss{Holder: "web", Token: 6, SchedulingDelay: &durationpb.Duration{Seconds: 1}})
	if sent, err := proto.Marshal(kept); err != nil || string(sent) != fixture {
		t.Errorf("encoded as %q (%v)", sent, err)
	}
}

func TestLossWithoutARenewalKeepsItsFormat(t *testing.T) {
	const fixture = "\x0a\x03web\x10\x06\x28\x01"
	if sent, err := proto.Marshal(withoutUnknownFields(&pb.Loss{Holder: "web", Token: 6, NotRenewed: true})); err != nil || string(sent) != fixture {
		t.Errorf("encoded as %q (%v)", sent, err)
	}
}
