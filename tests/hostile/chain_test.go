package hostile

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"io"
	"math/big"
	"net"
	"net/url"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/raftlock/raftlock/internal/certtest"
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
	conn := tls.Client(socket, &tls.Config{
		RootCAs: ca.Pool(), ServerName: "127.0.0.1", NextProtos: []string{"h2"}, Certificates: []tls.Certificate{chain},
	})
	_, _ = io.WriteString(conn, http2.ClientPreface) // the read gets the error, too
	frames := http2.NewFramer(conn, conn)
	_ = frames.WriteSettings()
	_, err := frames.ReadFrame()
	return err
}

// TLS keeps all certificates that a client has sent, also those that prove nothing.
func TestJunkInAChainIsCounted(t *testing.T) {
	ca := certtest.NewCA(t, "CA")
	m := openMemberWith(t, ca.Mutual(t, "n1"))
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
