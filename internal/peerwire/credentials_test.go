package peerwire

import (
	"crypto/tls"
	"testing"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/certtest"
)

// A CA for clients cannot issue a certificate that is valid for servers, whatever that says.
func TestCertificateOfACAForClientsIsNoMembers(t *testing.T) {
	root := certtest.NewCA(t, "test CA")
	server, addr := open(t, "", Config{TLS: sourceOf(t, root.Mutual(t, "member"))}, defaultLimits)
	said := make(chan error, 1)
	serve(t, server, func(s raftlock.PeerStream) { said <- s.(*stream).SpeaksFor("n1", "127.0.0.1:7101") })
	for _, clientOnly := range []bool{false, true} {
		own := root.Mutual(t, "member")
		own.Certificates = []tls.Certificate{root.ViaIntermediate(t, certtest.Leaf{Name: "n1"}, clientOnly)}
		client, _ := open(t, "", Config{TLS: sourceOf(t, own)}, defaultLimits)
		if _, err := dial(t, client, addr); err != nil {
			t.Fatal(err)
		}
		if err := take(t, "the acceptor's judgement", said); (err != nil) != clientOnly {
			t.Errorf("the CA is only for clients: %v; the acceptor says: %v", clientOnly, err)
		}
	}
}
