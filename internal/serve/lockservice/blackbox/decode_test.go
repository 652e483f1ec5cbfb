package blackbox_test

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// raw sends bytes as they are.
type raw struct{}

var _ encoding.CodecV2 = raw{}

func (raw) Name() string { return "proto" }

func (raw) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

func (raw) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*[]byte) = data.Materialize()
	return nil
}

// send calls a method with bytes.
func send(ctx context.Context, d *desk, method string, b []byte) (header metadata.MD, err error) {
	return sendTo(ctx, d, pb.RaftLock_ServiceDesc.ServiceName, method, b)
}

func sendTo(ctx context.Context, d *desk, service, method string, b []byte) (header metadata.MD, err error) {
	var answer []byte
	err = d.conn.Invoke(ctx, "/"+service+"/"+method, b, &answer, grpc.ForceCodecV2(raw{}), grpc.Header(&header))
	return header, err
}

func field(number protowire.Number, content string) []byte {
	return protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), content)
}

// What cannot be decoded is refused as an invalid argument.
func TestMessagesThatCannotBeDecoded(t *testing.T) {
	c := testcluster.New(t, 1)
	d := openDesk(t, at(c, 0))
	for name, b := range map[string][]byte{
		"an id that is not UTF-8": field(1, "\xff"),
		"broken metadata":         field(7, "\x0a\x05"),
		"a cut message":           {0x0a, 0x05, 'a'},
		"no message":              {0xff},
	} {
		header, err := send(within(t), d, "Acquire", b)
		signed(t, c, header)
		got := detail(t, err)
		if status.Code(err) != codes.InvalidArgument || got.GetCode() != pb.ErrorCode_INVALID_ARGUMENT ||
			got.GetDetails()["field"] != "request" || got.GetDetails()["outcome"] != "not_proposed" {
			t.Errorf("%s: %v", name, err)
		}
	}
	// What is not known is not refused: it may be of a newer client.
	b := append(append(field(1, "a"), field(2, "one")...), field(199, "\xff")...)
	if _, err := send(within(t), d, "Acquire", b); err != nil {
		t.Errorf("a field that is not known: %v", err)
	}
}

func TestRequestThatIsTooLargeIsToldTheLimit(t *testing.T) {
	d := openDesk(t, lockservice.Config{Backend: &fake{}, Cluster: none, Leader: nobody})
	b := field(1, strings.Repeat("a", 4<<20))
	_, err := send(within(t), d, "Acquire", b)
	if got := detail(t, err).GetDetails(); got["value"] != fmt.Sprint(len(b)) || got["min"] != "0" || got["max"] != "4194304" {
		t.Errorf("%v, with the details %v", err, got)
	}
}

// Headers are kept for as long as a call waits, and there may be thousands that do.
func TestHeadersAreBounded(t *testing.T) {
	d := openDesk(t, lockservice.Config{Backend: &fake{}, Cluster: none, Leader: nobody})
	for size, fits := range map[int]bool{16 << 10: true, 1 << 20: false} {
		ctx := metadata.AppendToOutgoingContext(within(t), "ballast", strings.Repeat("x", size))
		if _, err := d.rpc.Ping(ctx, &pb.PingRequest{}); (err == nil) != fits {
			t.Errorf("%d bytes of headers: %v", size, err)
		}
	}
}

// Durations and times that are none are refused by name; large ones are bounds'
// affair.
func TestTimesThatAreNone(t *testing.T) {
	c := testcluster.New(t, 1)
	d := openDesk(t, at(c, 0))
	none, huge := &durationpb.Duration{Seconds: 1, Nanos: -1}, &durationpb.Duration{Seconds: 315_576_000_000}
	past := &timestamppb.Timestamp{Seconds: math.MinInt64}
	refused := func(name string, err error) {
		t.Helper()
		if got := detail(t, err); status.Code(err) != codes.InvalidArgument || got.GetDetails()["field"] != name || got.GetDetails()["value"] == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
	_, _, err := call(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "one", Ttl: none})
	refused("ttl", err)
	_, _, err = call(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "one", Wait: true, WaitTimeout: none})
	refused("wait_timeout", err)
	_, _, err = call(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "one", Wait: true, WaitTimeout: huge})
	refused("wait_timeout", err)
	_, _, err = call(t, d.rpc.Renew, &pb.RenewRequest{LockId: "a", ClientId: "one", NewTtl: none})
	refused("new_ttl", err)
	_, _, err = call(t, d.rpc.EnqueueWaiter, &pb.EnqueueWaiterRequest{LockId: "a", ClientId: "one", Timeout: none})
	refused("timeout", err)
	_, _, err = call(t, d.rpc.GetLocks, &pb.GetLocksRequest{Filter: &pb.LockFilter{ExpiresBefore: past}})
	refused("expires_before", err)
	_, _, err = call(t, d.rpc.GetLocks, &pb.GetLocksRequest{Filter: &pb.LockFilter{ExpiresAfter: past}})
	refused("expires_after", err)

	answer := must(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "one", Ttl: huge})
	if answer.GetError().GetCode() != pb.ErrorCode_INVALID_TTL {
		t.Errorf("a TTL of ten thousand years: %v", answer)
	}
	answer = must(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: "a", ClientId: "one", WaitTimeout: none})
	if !answer.GetAcquired() {
		t.Errorf("a time-out that means nothing: %v", answer)
	}
}

func TestMessageLimit(t *testing.T) {
	c := testcluster.New(t, 1)
	d := openDesk(t, at(c, 0))
	for size, refused := range map[int]string{4<<20 - 100: "metadata", 4 << 20: "request"} {
		req := &pb.AcquireRequest{LockId: "a", ClientId: "one", Metadata: map[string]string{"k": strings.Repeat("v", size)}}
		_, header, err := call(t, d.rpc.Acquire, req)
		signed(t, c, header)
		got := detail(t, err)
		if got.GetCode() != pb.ErrorCode_INVALID_ARGUMENT || got.GetDetails()["field"] != refused {
			t.Errorf("%d bytes: %v", proto.Size(req), err)
		}
	}
}

// A listing without a limit gets a page, not all.
func TestListingsArePages(t *testing.T) {
	c := testcluster.New(t, 1)
	d := openDesk(t, at(c, 0))
	const locks = 1_003
	for i := range locks {
		must(t, d.rpc.Acquire, &pb.AcquireRequest{LockId: fmt.Sprintf("lock-%04d", i), ClientId: "one"})
	}
	page := must(t, d.rpc.GetLocks, &pb.GetLocksRequest{})
	if len(page.GetLocks()) != 1_000 || !page.GetHasMore() || page.GetTotalMatchingFilter() != locks {
		t.Errorf("the first page has %d of %d locks, more: %v", len(page.GetLocks()), page.GetTotalMatchingFilter(), page.GetHasMore())
	}
	page = must(t, d.rpc.GetLocks, &pb.GetLocksRequest{StartAfter: "lock-0999"})
	if len(page.GetLocks()) != 3 || page.GetHasMore() {
		t.Errorf("the second page has %d locks, more: %v", len(page.GetLocks()), page.GetHasMore())
	}
}

// FuzzService sends bytes to every method: each is answered, and nothing stops.
func FuzzService(f *testing.F) {
	c := testcluster.New(f, 1)
	cfg := at(c, 0)
	cfg.Backend, cfg.Members = nodebackend.BackendOf(c.Node(0).Client()), &register{} // nothing that is recorded: it would grow
	d := openDesk(f, cfg)
	for _, m := range []proto.Message{
		&pb.AcquireRequest{LockId: "a", ClientId: "one", Ttl: durationpb.New(1 << 40), Metadata: map[string]string{"k": "v"}, Attempt: -1},
		&pb.ReleaseRequest{LockId: "a", ClientId: "one", Version: math.MinInt64},
		&pb.RenewRequest{LockId: "a", ClientId: "one", NewTtl: &durationpb.Duration{Seconds: math.MaxInt64, Nanos: -1}},
		&pb.GetLocksRequest{Filter: &pb.LockFilter{LockIdPattern: "*?*", ExpiresAfter: &timestamppb.Timestamp{Nanos: -1}}, Limit: -1},
		&pb.EnqueueWaiterRequest{LockId: "a", ClientId: "two", Priority: math.MinInt32, Timeout: durationpb.New(-1)},
		&pb.CancelWaitRequest{LockId: "a", ClientId: "two", RequestId: "r"},
	} {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte{0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Add(field(1, "\xff"))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, m := range pb.RaftLock_ServiceDesc.Methods {
			ask := b
			if m.MethodName == "Acquire" { // a wait would not end: the last value of a field counts
				ask = protowire.AppendVarint(protowire.AppendTag(append([]byte(nil), b...), 4, protowire.VarintType), 0)
			}
			header, err := send(within(t), d, m.MethodName, ask)
			if len(header.Get("raftlock-cluster")) != 1 {
				t.Errorf("%s: no header with %v", m.MethodName, err)
			}
			if code := status.Code(err); err != nil && (code == codes.Internal || code == codes.Unknown) {
				t.Errorf("%s: %v", m.MethodName, err)
			}
		}
		for _, m := range pb.Members_ServiceDesc.Methods {
			_, err := sendTo(within(t), d, pb.Members_ServiceDesc.ServiceName, m.MethodName, b)
			if code := status.Code(err); code == codes.Internal || code == codes.Unknown || code == codes.Unimplemented {
				t.Errorf("%s: %v", m.MethodName, err)
			}
		}
		must(t, d.rpc.GetStatus, &pb.GetStatusRequest{}) // it serves
	})
}

// Reflection takes quadratic time for a symbol, and goes on when its caller has left.
func TestLongSymbolIsRefused(t *testing.T) {
	d := openDesk(t, lockservice.Config{Backend: &fake{}, Cluster: none, Leader: nobody})
	stream, err := reflectionpb.NewServerReflectionClient(d.conn).ServerReflectionInfo(within(t))
	if err != nil {
		t.Fatal(err)
	}
	symbol := &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: strings.Repeat(".", 10_000)}
	if err := stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: symbol}); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); status.Code(err) != codes.InvalidArgument {
		t.Errorf("got %v, want INVALID_ARGUMENT", err)
	}
}

// An answer that nobody reads is kept, so it must not repeat all of a long header.
func TestRefusalRepeatsOnlyTheStartOfAClusterID(t *testing.T) {
	d := openDesk(t, at(testcluster.New(t, 1), 0))
	ctx := metadata.AppendToOutgoingContext(within(t), lockservice.ClusterHeader, strings.Repeat("x", 10_000))
	_, err := d.rpc.GetStatus(ctx, &pb.GetStatusRequest{})
	if size := len(status.Convert(err).Message()); status.Code(err) != codes.Unavailable || size > 200 {
		t.Errorf("got %v with a message of %d bytes", status.Code(err), size)
	}
}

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

func TestUndecodableMessageOnAStreamIsAnInvalidArgument(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		for _, method := range []string{
			pb.Calls_Open_FullMethodName, healthpb.Health_Watch_FullMethodName,
			reflectionpb.ServerReflection_ServerReflectionInfo_FullMethodName, "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
		} {
			stream, err := p.connect().NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, method, grpc.ForceCodecV2(raw{}))
			if err == nil {
				err = stream.SendMsg([]byte{0x0a, 0x7f})
			}
			for err == nil {
				err = stream.RecvMsg(new([]byte))
			}
			if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "not a valid protobuf message") {
				t.Errorf("%s ends with %v", method, err)
			}
		}
	})
}

func TestNumbersOfAPackedListCountAsFields(t *testing.T) {
	d := openDesk(t, at(testcluster.New(t, 1), 0))
	_, err := send(within(t), d, "GetLocks", field(1, string(field(100, strings.Repeat("\x02", 10_000)))))
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "fields") {
		t.Errorf("got %v, want INVALID_ARGUMENT for its fields", err)
	}
}

// Nothing can stop the decoding of a request. It goes on when the caller has left.
func TestRequestWithTooManyFieldsIsRefused(t *testing.T) {
	d := openDesk(t, at(testcluster.New(t, 1), 0))
	entries := bytes.Repeat(field(7, string(field(1, "key"))), 10_000)
	for method, request := range map[string][]byte{"Acquire": entries, "GetLocks": field(1, string(entries))} {
		_, err := send(within(t), d, method, request)
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "fields") {
			t.Errorf("%s: got %v, want INVALID_ARGUMENT for its fields", method, err)
		}
		if got := detail(t, err).GetDetails(); got["value"] != "more than 8192" || got["min"] != "0" || got["max"] != "8192" {
			t.Errorf("%s: the details are %v", method, got)
		}
	}
}
