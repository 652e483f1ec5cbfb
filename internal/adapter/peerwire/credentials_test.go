package peerwire

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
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

// A member that is refused dials once a second, each time from another port. Both sides
// log a refusal again only if its text has changed.
func TestRefusalOfACertificateIsTheSameEachTime(t *testing.T) {
	config := Config{TLS: sourceOf(t, certtest.NewCA(t, "test CA").Mutual(t, "member")), Check: CheckName}
	server, addr := open(t, "", config, defaultLimits)
	said := make(chan error, 1)
	serve(t, server, func(s raftlock.PeerStream) { said <- s.(*stream).SpeaksFor("n1", "127.0.0.1:7101") })
	client, _ := open(t, "", config, defaultLimits)
	var refusals [2]error
	for i := range refusals {
		if _, err := dial(t, client, addr); err != nil {
			t.Fatal(err)
		}
		if refusals[i] = take(t, "the acceptor's judgement", said); refusals[i] == nil {
			t.Fatal("the certificate is taken")
		}
	}
	if first, second := refusals[0].Error(), refusals[1].Error(); first != second || !strings.Contains(first, "127.0.0.1 ") {
		t.Errorf("want one text that names the host, got %q and %q", first, second)
	}
}
