package lockservice_test

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftlock/raftlock/testcluster"
)

// Protobuf skips nested groups by recursion. That leaves 1 MiB of stack to a call that waits.
func TestNestedGroupsAreRefused(t *testing.T) {
	groups := slices.Concat(
		bytes.Repeat(protowire.AppendTag(nil, 15, protowire.StartGroupType), 7000),
		bytes.Repeat(protowire.AppendTag(nil, 15, protowire.EndGroupType), 7000),
	)
	d := openDesk(t, at(testcluster.New(t, 1), 0))
	for where, more := range map[string][]byte{
		"the request":  groups,
		"its TTL":      field(3, string(groups)),
		"its metadata": field(7, string(field(1, "key"))+string(groups)),
	} {
		_, err := send(within(t), d, "Acquire", slices.Concat(field(1, "a"), field(2, "one"), more))
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("groups in %s: got %v, want INVALID_ARGUMENT", where, err)
		}
	}

	stream, err := d.conn.NewStream(within(t), &grpc.StreamDesc{ServerStreams: true}, healthpb.Health_Watch_FullMethodName, grpc.ForceCodecV2(raw{}))
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.SendMsg(groups); err != nil {
		t.Fatal(err)
	}
	if stream.RecvMsg(new([]byte)) == nil {
		t.Error("a stream has accepted groups")
	}
}
