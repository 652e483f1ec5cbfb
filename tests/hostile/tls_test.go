package hostile

import (
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// withJunk adds a certificate of 20 kB to a chain. Parsed, it takes 1.5 MB.
func withJunk(t *testing.T, chain tls.Certificate) tls.Certificate {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	junk := &x509.Certificate{SerialNumber: big.NewInt(1), URIs: slices.Repeat([]*url.URL{{}}, 10_000)}
	der, err := x509.CreateCertificate(nil, junk, junk, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	chain.Certificate = append(chain.Certificate, der)
	return chain
}

func dial(t *testing.T, m *member) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", m.ClientAddr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

// greet makes the handshake, and waits for the server's first frame.
func greet(socket net.Conn, ca *certtest.CA, chain tls.Certificate) error {
	return greetOver(tls.Client(socket, clientTLS(ca, chain)))
}

func clientTLS(ca *certtest.CA, chains ...tls.Certificate) *tls.Config {
	return &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1", NextProtos: []string{"h2"}, Certificates: chains}
}

func greetOver(conn *tls.Conn) error {
	_, _ = io.WriteString(conn, http2.ClientPreface) // the read gets the error, too
	frames := http2.NewFramer(conn, conn)
	_ = frames.WriteSettings()
	_, err := frames.ReadFrame()
	return err
}

// TLS keeps all certificates that a client has sent, also those that prove nothing.
func TestJunkInAChainIsCounted(t *testing.T) {
	ca := certtest.NewCA(t, "CA")
	m := openMember(t, ca.Mutual(t, "n1"))
	chain := ca.ViaIntermediate(t, certtest.Leaf{Name: "billing"}, true)
	for _, hostile := range []bool{false, true} {
		if hostile {
			chain = withJunk(t, chain)
		}
		for range 8 {
			_ = greet(dial(t, m), ca, chain)
		}
		m.mustHaveClosed(t, hostile)
	}
}

// TLS keeps more of a handshake than its certificates.
func TestJunkBesideAChainIsCounted(t *testing.T) {
	ca := certtest.NewCA(t, "CA")
	for name, test := range map[string]struct {
		add     func(*tls.Config)
		hostile bool
	}{
		"nothing": {func(*tls.Config) {}, false},
		"timestamps": {func(c *tls.Config) {
			c.Certificates[0].SignedCertificateTimestamps = slices.Repeat([][]byte{{1}}, 4000)
		}, true},
		"a staple": {func(c *tls.Config) { c.Certificates[0].OCSPStaple = make([]byte, 40_000) }, true},
		"a long hello": {func(c *tls.Config) {
			c.NextProtos = append(c.NextProtos, slices.Repeat([]string{strings.Repeat("x", 200)}, 200)...)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := openMember(t, ca.Mutual(t, "n1"))
			config := clientTLS(ca, ca.ViaIntermediate(t, certtest.Leaf{Name: "billing"}, true))
			test.add(config)
			for range 40 {
				_ = greetOver(tls.Client(dial(t, m), config))
			}
			m.mustHaveClosed(t, test.hostile)
		})
	}
}

// stalling never sends the end of a large handshake.
type stalling struct {
	net.Conn
	stalled bool
}

func (s *stalling) Write(p []byte) (int, error) {
	if s.stalled {
		return len(p), nil
	}
	if s.stalled = len(p) > 10_000; !s.stalled {
		return s.Conn.Write(p)
	}
	_, err := s.Conn.Write(p[:len(p)-1])
	return len(p), err
}

// TLS parses a chain before it knows who has sent it.
func TestLargeHandshakesAreBounded(t *testing.T) {
	ca := certtest.NewCA(t, "CA")
	m := openMember(t, ca.Mutual(t, "n1"))
	usual := ca.Certificate(t, certtest.Leaf{Name: "billing"})
	large := withJunk(t, usual)
	for range 2 {
		if err := greet(dial(t, m), ca, large); err != nil {
			t.Fatalf("a lone large handshake fails: %v", err)
		}
	}
	for range 4 {
		socket := &stalling{Conn: dial(t, m)}
		go func() { _ = greet(socket, ca, large) }() // it ends with its socket
	}
	select {
	case <-m.refused:
	case <-time.After(20 * time.Second):
		t.Error("no handshake is refused")
	}
	if err := greet(dial(t, m), ca, usual); err != nil {
		t.Errorf("a usual handshake fails: %v", err)
	}
}

// The alert and the log line for failed handshakes blame the client's certificate.
func TestHandshakeWithoutRoomIsNoFailure(t *testing.T) {
	ca := certtest.NewCA(t, "CA")
	m := openMember(t, ca.Mutual(t, "n1"))
	chain := ca.Certificate(t, certtest.Leaf{Name: "billing"})
	for range 3 {
		chain = withJunk(t, chain)
	}
	if greet(dial(t, m), ca, chain) == nil {
		t.Fatal("the handshake has found room")
	}
	<-m.refused
	_ = m.Close() // it waits for the handshake's goroutine
	if failures := m.TLSStatus()[0].HandshakeFailures; failures != 0 {
		t.Errorf("%d handshakes count as failed", failures)
	}
}

// After its handshake, TLS still collects a certificate message of 256 KiB before it refuses it.
// A client needs no certificate for that.
func TestUnfinishedTLSMessageEndsTheConnection(t *testing.T) {
	ca := certtest.NewCA(t, "CA")
	m := openMember(t, ca.OneSided(t, "n1"), grpc.KeepaliveParams(keepalive.ServerParameters{Time: time.Hour}))
	var keyLog bytes.Buffer
	config := clientTLS(ca)
	config.KeyLogWriter = &keyLog
	socket := dial(t, m)
	conn := tls.Client(socket, config)
	if err := greetOver(conn); err != nil {
		t.Fatal(err)
	}
	if conn.ConnectionState().CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
		t.Skip("this machine prefers another cipher")
	}
	unfinished := append([]byte{11, 4, 0, 0}, make([]byte, 250<<10)...)
	_, _ = socket.Write(certtest.HandshakeRecords(t, keyLog.String(), 2, unfinished)) // the member may close meanwhile
	if _, err := io.Copy(io.Discard, socket); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the member keeps the message")
	}
}
