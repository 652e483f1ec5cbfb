package embed_test

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/raftlock/raftlock/pb"
)

// A call can time out before its request is read. That looks like a request that is missing.
func TestCallWithoutARequestIsCountedButLacksNoPermission(t *testing.T) {
	g := newGuarded(t, 1, `{"billing": {"lock": ["invoices/*"], "limits": {"connections": 2}}}`)
	g.must(errorOf(pb.NewRaftLockClient(g.conn("billing", "n1")).Ping(t.Context(), new(pb.PingRequest)))) // one place is left
	conn := g.conn("billing", "n1")
	missing, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true}, pb.RaftLock_Acquire_FullMethodName)
	g.must(err)
	g.must(missing.CloseSend())
	if missing.RecvMsg(new(pb.AcquireResponse)) == nil {
		t.Error("a call without a request has succeeded")
	}
	notUTF8 := wrapperspb.Bytes([]byte{0xff})
	err = conn.Invoke(t.Context(), pb.RaftLock_Acquire_FullMethodName, notUTF8, new(pb.AcquireResponse))
	if status.Code(err) != codes.InvalidArgument {
		t.Errorf("a broken request: %v", err)
	}
	if g.audit.says("refused") {
		t.Errorf("the audit log has a refusal:\n%s", g.audit)
	}
	_, err = pb.NewRaftLockClient(g.conn("billing", "n1")).Ping(t.Context(), new(pb.PingRequest))
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("the connection of these calls was not counted: %v", err)
	}
}
