package peerwire

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
)

// Types of HTTP/2 frames, and the flag that ends a list of headers.
const (
	dataFrame, headersFrame, settingsFrame = 0, 1, 4
	endHeaders                             = 4
)

func h2Frame(kind, flags byte, stream uint32, payload []byte) []byte {
	b := append(binary.BigEndian.AppendUint32(nil, uint32(len(payload)))[1:], kind, flags)
	return append(binary.BigEndian.AppendUint32(b, stream), payload...)
}

// refusedCalls are HEADERS frames that gRPC refuses. All but the first only point to a field of
// 4 kB in HPACK's table.
func refusedCalls(count uint32) []byte {
	field := append([]byte("\x40\x05x-bin\x7f\x80\x1e"), bytes.Repeat([]byte{0x80}, 127+30*128)...)
	said := h2Frame(headersFrame, endHeaders, 1, field)
	for i := uint32(1); i < count; i++ {
		said = append(said, h2Frame(headersFrame, endHeaders, 2*i+1, []byte{0xbe, 0xbe})...)
	}
	return said
}

func unknownSettings(count int) []byte { return bytes.Repeat([]byte{0, 99, 0, 0, 0, 0}, count) }

// callWithFrame opens the stream, and sends an empty frame.
func callWithFrame() []byte {
	const stream = 1001
	var fields []byte
	for _, f := range [][2]string{{":method", "POST"}, {":path", fullMethod}, {":authority", "n1"}, {"content-type", goldenContentType}} {
		fields = append(append(fields, 0, byte(len(f[0]))), f[0]...)
		fields = append(append(fields, byte(len(f[1]))), f[1]...)
	}
	return append(h2Frame(headersFrame, endHeaders, stream, fields), h2Frame(dataFrame, 0, stream, make([]byte, 5))...)
}

// Small pieces can cost much more than their bytes. With some dozen such connections, any
// client certificate could starve a member. So the acceptor must not read on to the call.
func TestStrangerMaySendOnlyFewPieces(t *testing.T) {
	ca, settings := certtest.NewCA(t, "test CA"), h2Frame(settingsFrame, 0, 0, nil)
	for what, c := range map[string]struct {
		before []byte
		record int
		taken  bool
	}{
		"one byte in each of a few records": {record: 1, taken: true},
		"many headers":                      {record: 16 << 10, before: refusedCalls(10)},
		"many frames":                       {record: 16 << 10, before: bytes.Repeat(settings, 500)},
		"large settings":                    {record: 16 << 10, before: bytes.Repeat(h2Frame(settingsFrame, 0, 0, unknownSettings(2000)), 2)},
		"many records":                      {record: 1, before: h2Frame(settingsFrame, 0, 0, unknownSettings(100))},
	} {
		t.Run(what, func(t *testing.T) {
			server, addr := open(t, "", Config{UntrustedBytes: 128 << 10, TLS: sourceOf(t, ca.Mutual(t, "member"))}, defaultLimits)
			taken := make(chan struct{}, 1)
			serve(t, server, func(s raftlock.PeerStream) {
				if _, err := s.Recv(); err == nil {
					taken <- struct{}{}
				}
				_ = s.Close()
			})
			conn, err := tls.Dial("tcp", addr, dialConfig(ca.Mutual(t, "client"), addr))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close() //nolint:errcheck // the acceptor has closed it
			_ = conn.SetDeadline(time.Now().Add(patience))
			writeInRecords(conn, append(append([]byte(preface), settings...), c.before...), c.record)
			_, _ = conn.Write(callWithFrame()) // it may be closed already
			_, _ = io.Copy(io.Discard, conn)   // a reset is an end, too
			if got := len(taken) == 1; got != c.taken {
				t.Errorf("the frame is taken: %v, want %v", got, c.taken)
			}
		})
	}
}

func writeInRecords(conn net.Conn, b []byte, size int) {
	for record := range slices.Chunk(b, size) {
		_, _ = conn.Write(record) // it may be closed already
	}
}

// The largest hello fits, and a trusted peer may send any number of frames.
func TestMemberHasEnoughPieces(t *testing.T) {
	cfg := Config{UntrustedBytes: 128 << 10, TLS: sourceOf(t, certtest.NewCA(t, "test CA").Mutual(t, "member"))}
	server, addr := open(t, "", cfg, defaultLimits)
	serve(t, server, func(s raftlock.PeerStream) {
		if hello, err := s.Recv(); err == nil {
			s.(*stream).Trust()
			_ = s.Send(hello) // the dialler tells of a broken stream
			echoAll(s)
		}
	})
	client, _ := open(t, "", cfg, defaultLimits)
	s, err := dial(t, client, addr)
	for i, size := 0, 120<<10; i < 200 && err == nil; i, size = i+1, 1 {
		if err = s.Send(make([]byte, size)); err == nil {
			_, err = s.Recv()
		}
	}
	if err != nil {
		t.Error(err)
	}
}

// The node never sees such a connection, so only the transport can warn.
func TestStrangerThatSendsTooMuchBeforeItsCallIsLogged(t *testing.T) {
	for want, excess := range map[string][]byte{
		"sent more than": bytes.Repeat(h2Frame(dataFrame, 0, 1, make([]byte, 16<<10)), 12),
		"sent too many":  bytes.Repeat(h2Frame(settingsFrame, 0, 0, nil), 2*maxPieces),
	} {
		var log testlog.Buffer
		server, addr := open(t, "", Config{UntrustedBytes: 128 << 10, Logger: slog.New(slog.NewTextHandler(&log, nil))}, defaultLimits)
		serve(t, server, echoAll)
		sendRaw(t, addr, excess)
		waitUntil(t, "the log says "+want, func() bool { return strings.Contains(log.String(), want) })
	}
}

// sendRaw begins HTTP/2, and sends frames. The connection stays open until the test ends.
func sendRaw(t *testing.T, addr string, frames []byte) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_, _ = conn.Write(slices.Concat([]byte(preface), h2Frame(settingsFrame, 0, 0, nil), frames)) // it may be closed already
}

// gRPC refuses it by its length alone, before the limit on bytes is reached.
func TestOversizedFirstFrameIsLogged(t *testing.T) {
	var log testlog.Buffer
	server, addr := open(t, "", Config{UntrustedBytes: 128 << 10, Logger: slog.New(slog.NewTextHandler(&log, nil))}, defaultLimits)
	serve(t, server, echoAll)
	call := callWithFrame()
	binary.BigEndian.PutUint32(call[len(call)-4:], raftlock.MaxFrame+1)
	sendRaw(t, addr, call)
	waitUntil(t, "the log has a warning", func() bool { return strings.Contains(log.String(), "rejected a connection") })
}
