package hostile

import (
	"encoding/json"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

// hostCodec replaces gRPC's codec for protobuf, as users of vtprotobuf do. Like older
// codecs, it takes only messages of the first protobuf API.
type hostCodec struct{}

func (hostCodec) Name() string { return "proto" }

func (hostCodec) Marshal(v any) ([]byte, error) {
	return proto.Marshal(protoadapt.MessageV2Of(v.(protoadapt.MessageV1)))
}

func (hostCodec) Unmarshal(b []byte, v any) error {
	return proto.Unmarshal(b, protoadapt.MessageV2Of(v.(protoadapt.MessageV1)))
}

func TestHostWithACodecOfItsOwn(t *testing.T) {
	usual := encoding.GetCodecV2("proto")
	t.Cleanup(func() { encoding.RegisterCodecV2(usual) })
	encoding.RegisterCodec(hostCodec{})
	mustServe(t, openMember(t, nil).ClientAddr())
}

func TestServerOfAHostWithAnOlderCodec(t *testing.T) {
	mustServe(t, serveAtHost(t, grpc.ForceServerCodec(hostCodec{})).Target())
}

// discardingCodec drops unknown fields, in one of the two ways that protobuf offers.
type discardingCodec struct {
	hostCodec
	afterwards bool
}

func (c discardingCodec) Unmarshal(b []byte, v any) error {
	message := v.(proto.Message)
	err := proto.UnmarshalOptions{DiscardUnknown: !c.afterwards}.Unmarshal(b, message)
	if c.afterwards {
		message.ProtoReflect().SetUnknown(nil)
	}
	return err
}

func TestServerOfAHostWhoseCodecDiscardsUnknownFields(t *testing.T) {
	for _, afterwards := range []bool{false, true} {
		mustServe(t, serveAtHost(t, grpc.ForceServerCodec(discardingCodec{afterwards: afterwards})).Target())
	}
}

// skippingCodec has nothing to do for a message without bytes.
type skippingCodec struct{ hostCodec }

func (c skippingCodec) Unmarshal(b []byte, v any) error {
	if len(b) == 0 {
		return nil
	}
	return c.hostCodec.Unmarshal(b, v)
}

func TestServerOfAHostWhoseCodecSkipsEmptyMessages(t *testing.T) {
	locks := pb.NewRaftLockClient(serveAtHost(t, grpc.ForceServerCodec(skippingCodec{})))
	if _, err := locks.Ping(t.Context(), &pb.PingRequest{}); err != nil {
		t.Error(err)
	}
}

// gRPC would compress the listing, although its header says that it is plain.
func TestServerOfAHostWithTheOldCompressorOption(t *testing.T) {
	//lint:ignore SA1019 a host may still use it
	conn := serveAtHost(t, grpc.RPCCompressor(grpc.NewGZIPCompressor()))
	mustServe(t, conn.Target())
	if _, err := pb.NewRaftLockClient(conn).GetLocks(t.Context(), &pb.GetLocksRequest{}); err != nil {
		t.Error(err)
	}
}

type jsonCodec struct{}

func (jsonCodec) Name() string                    { return "json" }
func (jsonCodec) Marshal(v any) ([]byte, error)   { return json.Marshal(v) }
func (jsonCodec) Unmarshal(b []byte, v any) error { return json.Unmarshal(b, v) }

// The request must not pass as an empty one, which lists all locks.
func TestServerOfAHostRefusesRequestsInJSON(t *testing.T) {
	locks := pb.NewRaftLockClient(serveAtHost(t, grpc.ForceServerCodec(jsonCodec{})))
	request := &pb.GetLocksRequest{Filter: &pb.LockFilter{LockIdPattern: "b*"}}
	if _, err := locks.GetLocks(t.Context(), request, grpc.ForceCodec(jsonCodec{})); status.Code(err) != codes.InvalidArgument {
		t.Errorf("the listing ends with %v, want InvalidArgument", err)
	}
}

// serveAtHost registers a member with a server of the host's own, and connects to that.
func serveAtHost(t *testing.T, option grpc.ServerOption) *grpc.ClientConn {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(option)
	openMember(t, nil).RegisterService(server)
	go func() { _ = server.Serve(listener) }() // it ends with Stop
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func mustServe(t *testing.T, address string) {
	t.Helper()
	c, err := client.Dial(client.Config{Endpoints: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "a"}); err != nil {
		t.Error(err)
	}
}
