package peerwire

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
)

// knock connects to addr, sends data, and reads until the other side closes.
func knock(t *testing.T, kind, addr, data string) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Errorf("%s: %v", kind, err)
		return
	}
	defer conn.Close() //nolint:errcheck // read to its end
	// Less than it takes unanswered pings to end a connection.
	_ = conn.SetDeadline(time.Now().Add(acceptorPingAfter + acceptorPingAnswer - time.Second))
	_, _ = conn.Write([]byte(data))
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s: the connection is kept", kind)
	}
}

const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

func TestGarbage(t *testing.T) {
	t.Parallel() // it mostly waits
	settings := "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	garbage := map[string]string{
		"nothing":             "",
		"noise":               string(bytes.Repeat([]byte{0xa5, 0x5a, 0xff, 0x00}, 1000)),
		"zeros":               strings.Repeat("\x00", 4096),
		"http/1":              "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"half a preface":      preface[:10],
		"noise in http/2":     preface + settings + strings.Repeat("\xff", 4096),
		"broken headers":      preface + settings + "\x00\x00\x04\x01\x05\x00\x00\x00\x01\xff\xff\xff\xff",
		"data without stream": preface + settings + "\x00\x00\x01\x00\x00\x00\x00\x00\x07x",
		"idle http/2":         preface + settings,
		"half a TLS hello":    "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
	}
	short := defaultLimits
	short.opening = 1500 * time.Millisecond // enough for an honest dialler on a busy machine
	for name, config := range map[string]*tls.Config{"plain": nil, "tls": certtest.NewCA(t, "test CA").Mutual(t, "member")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, addr := open(t, "", Config{TLS: sourceOf(t, config)}, short)
			serve(t, server, echoAll)
			var knocks sync.WaitGroup
			for kind, data := range garbage {
				knocks.Go(func() { knock(t, kind, addr, data) })
			}
			knocks.Wait()
			client, _ := open(t, "", Config{TLS: sourceOf(t, config)}, defaultLimits)
			echoes(t, client, addr)
		})
	}
}

// An opened stream outlives the limits of its opening.
func TestOpeningLimitEndsWithTheStreamsStart(t *testing.T) {
	t.Parallel() // it mostly waits
	short := defaultLimits
	short.opening = 1500 * time.Millisecond // enough for an honest dialler on a busy machine
	server, addr := open(t, "", Config{}, short)
	serve(t, server, echoAll)
	client, _ := open(t, "", Config{}, defaultLimits)
	s, err := dial(t, client, addr)
	if err != nil {
		t.Fatal(err)
	}
	knock(t, "later connection", addr, "") // returns when that one's limit has passed
	if err := s.Send([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); err != nil {
		t.Error(err)
	}
}

func TestAcceptedLimit(t *testing.T) {
	few := defaultLimits
	few.accepted = 2
	server, addr := open(t, "", Config{}, few)
	serve(t, server, echoAll)
	client, _ := open(t, "", Config{}, defaultLimits)
	var streams []raftlock.PeerStream
	for range few.accepted {
		s, err := dial(t, client, addr)
		if err != nil {
			t.Fatal(err)
		}
		streams = append(streams, s)
	}
	refused(t, client, addr)
	_ = streams[0].Close()
	waitUntil(t, "the closed connection is forgotten", func() bool { return connections(server) == 1 })
	echoes(t, client, addr)
}

// Who only connects, again and again, does not keep the members out.
func TestSilentConnectionsLeaveRoom(t *testing.T) {
	few := defaultLimits
	few.accepted = 2
	server, addr := open(t, "", Config{}, few)
	serve(t, server, echoAll)
	client, _ := open(t, "", Config{}, defaultLimits)
	kept, err := dial(t, client, addr)
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close() //nolint:errcheck // nothing was said
	}
	echoes(t, client, addr)
	if err := kept.Send([]byte("x")); err != nil {
		t.Error(err)
	}
	if _, err := kept.Recv(); err != nil {
		t.Error(err)
	}
}

// A connection does not outlive its stream for long, whatever the dialler
// does: here it only reads.
func TestLinger(t *testing.T) {
	brief := defaultLimits
	brief.lingering = 20 * time.Millisecond
	server, addr := open(t, "", Config{}, brief)
	serve(t, server, func(raftlock.PeerStream) {})
	client, _ := open(t, "", Config{}, defaultLimits)
	if _, err := dial(t, client, addr); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the acceptor has closed the connection", func() bool { return connections(server) == 0 })
}

// The acceptor's log says why a peer does not get in, and once is enough.
func TestRefusalIsLogged(t *testing.T) {
	var log testlog.Buffer
	ours, theirs := certtest.NewCA(t, "test CA"), certtest.NewCA(t, "test CA")
	server, addr := open(t, "", Config{TLS: sourceOf(t, ours.Mutual(t, "member")), Logger: slog.New(slog.NewTextHandler(&log, nil))}, defaultLimits)
	serve(t, server, echoAll)
	stranger := ours.Mutual(t, "member")
	stranger.Certificates = theirs.Mutual(t, "member").Certificates
	client, _ := open(t, "", Config{TLS: sourceOf(t, stranger)}, defaultLimits)
	for range 3 {
		refused(t, client, addr)
	}
	waitUntil(t, "the refusal is logged", func() bool { return strings.Contains(log.String(), "unknown authority") })
	if lines := strings.Count(log.String(), "\n"); lines > 2 {
		t.Errorf("%d lines for three refusals:\n%s", lines, log.String())
	}
}

// The error of a TLS handshake repeats the protocols that a stranger has offered.
func TestStrangerCannotMakeALogLineLong(t *testing.T) {
	var log testlog.Buffer
	source := sourceOf(t, certtest.NewCA(t, "test CA").Mutual(t, "member"))
	server, addr := open(t, "", Config{TLS: source, Logger: slog.New(slog.NewTextHandler(&log, nil))}, defaultLimits)
	serve(t, server, echoAll)
	offered := slices.Repeat([]string{strings.Repeat("\x01", 255)}, 240)
	if conn, err := tls.Dial("tcp", addr, &tls.Config{NextProtos: offered}); err == nil {
		_ = conn.Close()
		t.Fatal("the stranger got in")
	}
	waitUntil(t, "the refusal is logged", func() bool { return strings.Contains(log.String(), "application protocols") })
	if n := len(log.String()); n > 4<<10 {
		t.Errorf("one refusal has put %d bytes into the log", n)
	}
}

// TLS parses a chain before it checks it, and that can take 80 times its size.
func TestLargeHandshakeIsRefused(t *testing.T) {
	var log testlog.Buffer
	config := certtest.NewCA(t, "test CA").Mutual(t, "member")
	server, addr := open(t, "", Config{
		TLS: sourceOf(t, config), UntrustedBytes: 128 << 10, Logger: slog.New(slog.NewTextHandler(&log, nil)),
	}, defaultLimits)
	serve(t, server, echoAll)
	large := tls.Certificate{PrivateKey: config.Certificates[0].PrivateKey, Certificate: [][]byte{make([]byte, 2*handshakeBytes)}}
	if conn, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{alpn},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &large, nil },
	}); err == nil {
		defer conn.Close()
	}
	waitUntil(t, "the refusal is logged", func() bool { return log.String() != "" })
	if !strings.Contains(log.String(), "the peer sent more than") {
		t.Errorf("the chain was read: %s", log.String())
	}
}
