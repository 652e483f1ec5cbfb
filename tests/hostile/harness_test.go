package hostile

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"io"
	"log/slog"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // as a host may do
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/pb"
)

const (
	budget = 4 << 20
	// worst is how many times its estimate an attack may really take.
	worst = 4

	acquire    = pb.RaftLock_Acquire_FullMethodName
	renew      = pb.RaftLock_Renew_FullMethodName // unlike acquire, it is not refused when the budget runs low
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
	if bytes.Contains(line, []byte("calls under way use too much memory")) && !m.closed.Swap(true) {
		close(m.full)
	}
	if bytes.Contains(line, []byte("handshakes use too much memory")) {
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
