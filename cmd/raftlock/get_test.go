package main

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/pb"
)

// stalledHistory knows the lock "a". It never answers for other locks or for the history.
type stalledHistory struct {
	pb.UnimplementedRaftLockServer
	pb.UnimplementedDiagnosticsServer
	allowed atomic.Int64 // the time that GetHistory was given
}

func (*stalledHistory) GetLockInfo(ctx context.Context, req *pb.GetLockInfoRequest) (*pb.GetLockInfoResponse, error) {
	if req.GetLockId() != "a" {
		<-ctx.Done()
	}
	return &pb.GetLockInfoResponse{LockInfo: &pb.LockInfo{LockId: "a", OwnerId: "web-1"}}, ctx.Err()
}

func (s *stalledHistory) GetHistory(ctx context.Context, _ *pb.GetHistoryRequest) (*pb.History, error) {
	deadline, _ := ctx.Deadline()
	s.allowed.Store(int64(time.Until(deadline)))
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestGetKeepsItsTimeout(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	server, member := grpc.NewServer(), new(stalledHistory)
	pb.RegisterRaftLockServer(server, member)
	pb.RegisterDiagnosticsServer(server, member)
	go func() { _ = server.Serve(listener) }() // until Stop
	defer server.Stop()
	s := &session{t: t, endpoints: listener.Addr().String(), flags: []string{"--timeout=500ms"}}
	eventually(t, "get shows the lock without its history", func() bool {
		code, out := s.run("get", "a")
		return code == 0 && strings.Contains(out, "web-1") && member.allowed.Load() != 0
	})
	if allowed := time.Duration(member.allowed.Load()); allowed > 500*time.Millisecond {
		t.Errorf("get waits %v for the history", allowed)
	}
	if code, _ := s.run("get", "b"); code != exit.NoCluster {
		t.Errorf("without an answer: %s", &s.said)
	}
}
