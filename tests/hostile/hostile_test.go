package hostile

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // as a host may do
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/pb"
)

const (
	budget = 4 << 20
	// worst is how many times its estimate an attack may really take.
	worst = 4

	acquire    = pb.RaftLock_Acquire_FullMethodName
	reflection = reflectionpb.ServerReflection_ServerReflectionInfo_FullMethodName
)

// member is a member whose clients have the small budget.
type member struct {
	*embed.Member
	closed  atomic.Bool   // it has logged that it closes connections
	full    chan struct{} // is closed then
	refused chan struct{} // has a token when it has logged that it has no room for a handshake
}

func (m *member) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("calls under way take too much memory")) && !m.closed.Swap(true) {
		close(m.full)
	}
	if bytes.Contains(line, []byte("handshakes take too much memory")) {
		select {
		case m.refused <- struct{}{}:
		default:
		}
	}
	return len(line), nil
}

func (m *member) mustHaveClosed(t *testing.T, want bool) {
	t.Helper()
	if got := m.closed.Load(); got != want {
		t.Errorf("the member has closed a connection for its memory: %v, want %v", got, want)
	}
}

func openMember(t *testing.T, clientTLS *tls.Config, options ...grpc.ServerOption) *member {
	t.Helper()
	return openMemberWith(t, embed.Config{ListenClient: "127.0.0.1:0", ClientTLS: clientTLS, ServerOptions: options})
}

func openMemberWith(t *testing.T, cfg embed.Config) *member {
	t.Helper()
	m := &member{full: make(chan struct{}), refused: make(chan struct{}, 1)}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(4 * budget))
	var err error
	cfg.Name, cfg.Standalone, cfg.DataDir, cfg.Logger = "n1", true, t.TempDir(), slog.New(slog.NewTextHandler(m, nil))
	m.Member, err = embed.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return m
}

// attacker speaks HTTP/2 by hand. It ignores errors: its connection is meant to be closed.
type attacker struct {
	*http2.Framer
	block  bytes.Buffer
	fields *hpack.Encoder
	stream uint32
}

// connect never lets the server send a message.
func connect(t *testing.T, m *member) *attacker {
	t.Helper()
	conn := dial(t, m)
	return newAttacker(conn, conn)
}

func newAttacker(w io.Writer, r io.Reader) *attacker {
	a := &attacker{Framer: http2.NewFramer(w, r), stream: ^uint32(0)}
	a.fields = hpack.NewEncoder(&a.block)
	_, _ = io.WriteString(w, http2.ClientPreface)
	_ = a.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize})
	return a
}

func (a *attacker) call(method string, more ...string) {
	a.block.Reset()
	all := append([]string{":method", "POST", ":scheme", "http", ":path", method, ":authority", "n1", "content-type", "application/grpc"}, more...)
	for i := 0; i < len(all); i += 2 {
		_ = a.fields.WriteField(hpack.HeaderField{Name: all[i], Value: all[i+1]})
	}
	a.stream += 2
	_ = a.WriteHeaders(http2.HeadersFrameParam{StreamID: a.stream, BlockFragment: a.block.Bytes(), EndHeaders: true, PadLength: 3})
}

func (a *attacker) send(b []byte, frame int) {
	for len(b) > 0 {
		n := min(frame, len(b))
		_ = a.WriteData(a.stream, false, b[:n])
		b = b[n:]
	}
}

// settle waits until the server has read all, and reports whether the connection is still open.
func (a *attacker) settle() bool {
	a.call("/no.Such/Method")
	for {
		f, err := a.ReadFrame()
		if err != nil || f.Header().StreamID == a.stream {
			return err == nil
		}
	}
}

func message(compressed byte, b []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{compressed}, uint32(len(b))), b...)
}

func encode(m proto.Message) []byte {
	b, _ := proto.Marshal(m)
	return message(0, b)
}

func inUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}

// Each attack goes on until its connection is closed. That must happen before it has taken much memory.
func TestHostileClients(t *testing.T) {
	large := message(0, make([]byte, 1<<20))
	var zipped bytes.Buffer
	zip := gzip.NewWriter(&zipped)
	_, _ = zip.Write(large)
	_ = zip.Close()
	var repeated []string
	for range 20 {
		repeated = append(repeated, "x-bin", strings.Repeat("A", 3000))
	}
	describe := encode(&reflectionpb.ServerReflectionRequest{
		MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: "raftlock.RaftLock"},
	})
	for name, attack := range map[string]struct {
		calls  int // between two looks at the memory
		strike func(*attacker)
	}{
		"calls without requests": {100, func(a *attacker) { a.call(acquire) }},
		"unfinished requests":    {10, func(a *attacker) { a.call(acquire); a.send(large[:200_000], 16<<10) }},
		"frames of one byte":     {2, func(a *attacker) { a.call(acquire); a.send(large[:10_000], 1) }},
		"frames in large pools":  {10, func(a *attacker) { a.call(acquire); a.send(large[:100_000], 4097) }},
		"compressed requests": {1, func(a *attacker) {
			a.call(acquire, "grpc-encoding", "gzip")
			a.send(message(1, zipped.Bytes()), 16<<10)
		}},
		"compressed headers": {20, func(a *attacker) { a.call(acquire, repeated...) }},
		"unread answers": {100, func(a *attacker) {
			a.call(pb.RaftLock_Ping_FullMethodName)
			_ = a.WriteData(a.stream, true, encode(&pb.PingRequest{}))
		}},
		"unread answers of streams":  {5, func(a *attacker) { a.call(reflection); a.send(bytes.Repeat(describe, 20), 16<<10) }},
		"requests that nobody takes": {2, func(a *attacker) { a.call(reflection); a.send(bytes.Repeat(describe, 8000), 16<<10) }},
	} {
		t.Run(name, func(t *testing.T) {
			m := openMember(t, nil)
			before, most := inUse(), int64(0)
			for a := connect(t, m); a.settle(); {
				if most = max(most, inUse()-before); most > worst*budget {
					t.Fatalf("the attack has taken %d MiB, and goes on", most>>20)
				}
				for range attack.calls {
					attack.strike(a)
				}
			}
			m.mustHaveClosed(t, true)
			t.Logf("it took %.1f times the budget", float64(most)/budget)
		})
	}
}

// A client that does not read blocks gRPC's writer. Answers then wait in the writer's
// queue, also those of calls that are cancelled.
func TestClientThatBlocksTheWriter(t *testing.T) {
	m := openMember(t, nil)
	a := connect(t, m)
	for range 10_000 {
		a.call("/" + strings.Repeat("#", 10_000) + "/Method") // the error repeats it
		if a.stream > 100 && a.WriteRSTStream(a.stream-100, http2.ErrCodeCancel) != nil {
			break
		}
	}
	m.mustHaveClosed(t, true)
}

// The budget takes a short write for a sign that the writer's queue is empty.
func TestSlowReaderCountsWhateverWriteBufferTheHostSets(t *testing.T) {
	listener := bufconn.Listen(16 << 10) // unlike TCP, it lets the writer go on after each read
	m := openMemberWith(t, embed.Config{
		ClientListener: listener, AdvertiseClient: "127.0.0.1:7001", Insecure: true, ServerOptions: []grpc.ServerOption{grpc.WriteBufferSize(4 << 10)},
	})
	conn := dialBuffer(t, listener)
	a := newAttacker(conn, conn)
	for range 5000 {
		a.call("/" + strings.Repeat("#", 10_000) + "/Method") // the error repeats it
		if a.stream < 40 {
			continue
		}
		_ = a.WriteRSTStream(a.stream-38, http2.ErrCodeCancel)
		if _, err := io.CopyN(io.Discard, conn, 7000); err != nil {
			break
		}
	}
	m.mustHaveClosed(t, true)
}

// While the writer is blocked, a call that has ended keeps the requests that followed its first one.
func TestFurtherRequestsOfAUnaryCallAreCounted(t *testing.T) {
	const frame, frames = 4097, 15      // gRPC keeps each in a buffer of 16 KiB
	listener := bufconn.Listen(1 << 10) // a few answers fill it
	m := openMemberWith(t, embed.Config{ClientListener: listener, AdvertiseClient: "127.0.0.1:7001", Insecure: true})
	conn := dialBuffer(t, listener)
	a := newAttacker(conn, conn)
	before := inUse()
	for calls := 0; !m.closed.Load(); calls++ {
		if calls%10 == 0 && inUse()-before > 2*budget || calls > 1000 {
			t.Fatalf("%d calls have taken %d MiB, and go on", calls, (inUse()-before)>>20)
		}
		a.call(pb.RaftLock_Ping_FullMethodName)
		a.send(encode(&pb.PingRequest{}), frame)
		a.send(bytes.Repeat(message(0, make([]byte, frame-5)), frames), frame)
	}
}

// What has been answered costs nothing: a client can send many times the budget.
func TestHonestClientKeepsItsConnection(t *testing.T) {
	m := openMember(t, nil)
	metadata := map[string]string{}
	for i := range 32 {
		metadata[fmt.Sprint(i)] = strings.Repeat("x", 256)
	}
	for mode, metadata := range map[client.StreamMode]map[string]string{
		client.StreamOff: metadata,
		client.StreamOn:  {"1": metadata["1"], "2": metadata["2"], "3": metadata["3"]}, // more would go unary
	} {
		c, err := client.Dial(client.Config{Endpoints: []string{m.ClientAddr()}, Stream: mode})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var callers sync.WaitGroup
		for i := range 50 {
			callers.Go(func() {
				for range 2 * budget / 50 / (256 * len(metadata)) {
					request := &client.AcquireRequest{LockID: fmt.Sprint(mode, i), ClientID: "a", RequestID: "r", TTL: time.Hour, Metadata: metadata}
					if _, err := c.Acquire(t.Context(), request); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		callers.Wait()
	}
	m.mustHaveClosed(t, false)
}
