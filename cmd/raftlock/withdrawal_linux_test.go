package main

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/pb"
)

// A signal often comes twice: timeout sends it to its child, and to the group. The second one
// must not cut off the withdrawal. A grant that is on its way would stay for its TTL.
func TestSecondSignalDoesNotCutOffTheWithdrawal(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := newProgram(t, l.Addr().String(), []string{"lock", "a", "--", "true"}).start()
	member, server := &signallingMember{pid: p.Process.Pid}, grpc.NewServer(grpc.WaitForHandlers(true))
	pb.RegisterRaftLockServer(server, member)
	go func() { _ = server.Serve(l) }() // until Stop
	defer server.Stop()
	if code := p.end(); code != 128+int(unix.SIGTERM) {
		t.Errorf("%v: %s", p.ProcessState, &p.err)
	}
}

// signallingMember sends SIGTERM to its client during Acquire, and again during the withdrawal.
type signallingMember struct {
	pb.UnimplementedRaftLockServer
	pid int
}

func (m *signallingMember) Acquire(ctx context.Context, _ *pb.AcquireRequest) (*pb.AcquireResponse, error) {
	_ = unix.Kill(m.pid, unix.SIGTERM) // the exit code shows a failure
	<-ctx.Done()
	return nil, status.Error(codes.Canceled, "no answer")
}

func (m *signallingMember) CancelWait(ctx context.Context, _ *pb.CancelWaitRequest) (*pb.CancelWaitResponse, error) {
	<-time.After(100 * time.Millisecond) // the client has begun to close by then
	_ = unix.Kill(m.pid, unix.SIGTERM)
	<-ctx.Done()
	return nil, status.Error(codes.Canceled, "no answer")
}

// The wait has failed, and the exit waits for the withdrawal. A ^C in that time must end a script.
func TestInterruptDuringTheWithdrawalEndsTheScript(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := newProgram(t, l.Addr().String(), []string{"lock", "a", "--try", "--", "true"}).start()
	member, server := &failingMember{pid: p.Process.Pid}, grpc.NewServer(grpc.WaitForHandlers(true))
	pb.RegisterRaftLockServer(server, member)
	go func() { _ = server.Serve(l) }() // until Stop
	defer server.Stop()
	if !diesOfInterrupt(p) {
		t.Errorf("%v after %d withdrawals: %s", p.ProcessState, member.withdrawals.Load(), &p.err)
	}
}

// failingMember fails an Acquire with an unknown outcome. It sends SIGINT when the client
// repeats the withdrawal: by then, the client has begun to close.
type failingMember struct {
	pb.UnimplementedRaftLockServer
	pid         int
	withdrawals atomic.Int32
}

func (*failingMember) Acquire(context.Context, *pb.AcquireRequest) (*pb.AcquireResponse, error) {
	return nil, status.Error(codes.Unavailable, "no answer")
}

func (m *failingMember) CancelWait(ctx context.Context, _ *pb.CancelWaitRequest) (*pb.CancelWaitResponse, error) {
	if m.withdrawals.Add(1) == 2 {
		_ = unix.Kill(m.pid, unix.SIGINT) // the exit code shows a failure
		<-ctx.Done()
	}
	return nil, status.Error(codes.Unavailable, "no answer")
}
