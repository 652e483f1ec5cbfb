package hostile

import (
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"

	"github.com/raftlock/raftlock/client"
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
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.ForceServerCodec(hostCodec{}))
	openMember(t, nil).RegisterService(server)
	go func() { _ = server.Serve(listener) }() // it ends with Stop
	defer server.Stop()
	mustServe(t, listener.Addr().String())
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
