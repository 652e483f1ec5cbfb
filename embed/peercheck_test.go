package embed_test

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/certtest"
)

// n2 has the certificate of n3, which is valid for the same host.
func TestPeerMustBeNamedInItsCertificate(t *testing.T) {
	t.Parallel()
	ca := certtest.NewCA(t, "ca")
	s, certified := newSite(t, names(2)...), map[string]string{"n1": "n1", "n2": "n3"}
	s.adjust = func(cfg *embed.Config) {
		cfg.PeerCheck, cfg.PeerTLSFiles = embed.PeerCheckName, embed.TLSFiles(ca.Files(t, certtest.Leaf{Name: certified[cfg.Name]}))
	}
	n1, wrong := s.open("n1"), s.open("n2")
	eventually(t, "n1 refuses n2 both ways", func() bool {
		return s.log.says("was refused", `does not name the member \"n2\"`) && s.log.says("peer=n2", "waits", `does not name the member \"n2\"`)
	})
	if isClosed(n1.Ready()) {
		t.Error("the cluster has formed")
	}
	if err := wrong.Close(); err != nil {
		t.Fatal(err)
	}
	certified["n2"] = "n2"
	acquire(t, s.start("n2")["n2"], "a", "c")
}

func TestPeerCheckIsOffOnlyWhenAsked(t *testing.T) {
	t.Parallel()
	for want, weaken := range map[string]func(*tls.Config){
		"does not verify who connects": func(c *tls.Config) { c.ClientAuth = tls.RequireAnyClientCert },
		"has InsecureSkipVerify":       func(c *tls.Config) { c.InsecureSkipVerify = true },
	} {
		cfg := embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, PeerTLS: certtest.NewCA(t, "test CA").Mutual(t, "n1")}
		weaken(cfg.PeerTLS)
		if _, err := embed.Open(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
		cfg.PeerCheck = embed.PeerCheckOff
		openMember(t, cfg)
	}
}

// A member does not read a large first frame to its end: it would have to keep all of it.
func TestLargeHelloIsCutOff(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1")
	m := s.start("n1")["n1"]
	stream, err := peerTransport(t, nil).Dial(t.Context(), m.PeerAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	_ = stream.Send(make([]byte, raftlock.MaxFrame)) // the log tells
	eventually(t, "the member refuses it", func() bool { return s.log.says("was refused") })
	if !s.log.says("was refused", "before it was accepted") {
		t.Error("the member has read the whole frame")
	}
}
