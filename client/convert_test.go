package client

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/pb"
)

// The ends of waits come as instants of the member's wall clock; here they are
// in ours, whatever that clock shows.
func TestWaitersEndsAreInOurTime(t *testing.T) {
	sent := time.Now()
	theirs := time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)
	info := infoOf(&pb.LockInfo{
		OwnerId: "o", Remaining: durationpb.New(10 * time.Second), ExpiresAt: timestamppb.New(theirs.Add(10 * time.Second)),
		WaitersInfo: []*pb.WaiterInfo{
			{ClientId: "w", TimeoutAt: timestamppb.New(theirs.Add(time.Minute)), Position: 0},
			{ClientId: "late", TimeoutAt: timestamppb.New(theirs.Add(-time.Minute)), Position: 1}, {ClientId: "none"},
		},
	}, sent)
	if got := info.ExpiresAt.Sub(sent); got != 10*time.Second {
		t.Errorf("the grant has %v", got)
	}
	if got := info.WaitersInfo[0].TimeoutAt.Sub(sent); got != time.Minute {
		t.Errorf("the wait has %v", got)
	}
	if got := info.WaitersInfo[1].TimeoutAt.Sub(sent); got != 0 {
		t.Errorf("a wait that is over has %v", got)
	}
	if !info.WaitersInfo[2].TimeoutAt.IsZero() {
		t.Error("a wait without an end has one")
	}
}

// FuzzAnswers reads answers of any bytes that are messages at all.
func FuzzAnswers(f *testing.F) {
	answers := []proto.Message{
		&pb.AcquireResponse{Lock: &pb.Lock{Remaining: durationpb.New(-1)}}, &pb.GetLockInfoResponse{LockInfo: &pb.LockInfo{OwnerId: "o", WaitersInfo: []*pb.WaiterInfo{{}}}},
		&pb.GetStatusResponse{RaftStatus: &pb.RaftStatus{Replication: map[string]*pb.PeerState{"": nil}}}, &pb.HealthResponse{}, &pb.ErrorDetail{Code: -1},
	}
	for i, m := range answers {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(byte(i), b)
	}
	f.Fuzz(func(t *testing.T, kind byte, b []byte) {
		m := proto.Clone(answers[int(kind)%len(answers)])
		proto.Reset(m)
		if proto.Unmarshal(b, m) != nil {
			return
		}
		now := time.Now()
		switch m := m.(type) {
		case *pb.AcquireResponse:
			l := lockOf(new(grpcclient.ResultOf(m).Grant), now)
			if l.ExpiresAt.Before(now) {
				t.Errorf("a grant has %v", l.ExpiresAt.Sub(now))
			}
			adviceOf(m.GetBackoffAdvice())
		case *pb.GetLockInfoResponse:
			for _, w := range infoOf(m.GetLockInfo(), now).WaitersInfo {
				_ = w.TimeoutAt.String()
			}
		case *pb.GetStatusResponse:
			statusOf(m)
		case *pb.HealthResponse:
			healthOf(m.GetHealthInfo())
		case *pb.ErrorDetail:
			f := &failure.Failure{Code: m.GetCode(), Message: m.GetMessage()}
			f.SetPublicDetails(m.GetDetails())
			if detail, err := refusalOf("Acquire", f); err == nil || detail.Code != m.GetCode() {
				t.Errorf("%v %v", detail, err)
			}
		}
	})
}
