package hostile

import (
	"testing"

	"google.golang.org/grpc/encoding"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"

	"github.com/raftlock/raftlock/client"
)

// hostCodec replaces gRPC's codec for protobuf, as users of vtprotobuf and gogoproto do.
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
