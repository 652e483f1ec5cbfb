package embed_test

import (
	"context"
	"crypto/tls"
	"testing"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

func TestMutualTLS(t *testing.T) {
	t.Parallel()
	ca := certtest.NewCA(t, "test CA")
	s := newSite(t, names(3)...)
	s.adjust = func(cfg *embed.Config) { cfg.PeerTLS = ca.Mutual(t, cfg.Name) }
	for name, m := range s.start(names(3)...) {
		acquire(t, m, "lock-of-"+name, name)
	}
}

// Who cannot show the right certificate is not let in. Nobody gives up, both
// sides' logs say why, and once it is mended the cluster is there.
func TestPeerWithoutTheRightCertificate(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	ca, stranger := certtest.NewCA(t, "test CA"), certtest.NewCA(t, "test CA")
	for name, test := range map[string]struct {
		tls        func() *tls.Config
		here, peer string // what the logs say
	}{
		"none": {func() *tls.Config {
			// It shows one when it is dialled, for it must listen, but has none
			// for where it dials.
			both := ca.Mutual(t, "n3")
			certificate := both.Certificates[0]
			both.Certificates = nil
			both.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &certificate, nil }
			return both
		}, "client didn't provide a certificate", "certificate required"},
		"of another authority": {func() *tls.Config {
			wrong := stranger.Mutual(t, "n3")
			wrong.RootCAs = ca.Pool()
			return wrong
		}, "certificate signed by unknown authority", "unknown certificate authority"},
		"no TLS": {func() *tls.Config { return nil }, "first record does not look like a TLS handshake", "does it expect TLS?"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, names(3)...)
			s.adjust = func(cfg *embed.Config) { cfg.PeerTLS = ca.Mutual(t, cfg.Name) }
			members := map[string]*embed.Member{"n1": s.open("n1"), "n2": s.open("n2")}
			good, log := s.adjust, s.log
			s.log = &logBook{}
			s.adjust = func(cfg *embed.Config) { cfg.PeerTLS = test.tls() }
			wrong := s.open("n3")
			eventually(t, "the members' log says why", func() bool { return log.says("peer listener", test.here) })
			eventually(t, "the peer's log says why", func() bool { return s.log.says("peer=n1", test.peer) })
			for name, m := range map[string]*embed.Member{"n1": members["n1"], "n2": members["n2"], "n3": wrong} {
				if isClosed(m.Ready()) || isClosed(m.Done()) {
					t.Errorf("%s: ready %t, err %v", name, isClosed(m.Ready()), m.Err())
				}
			}
			if err := wrong.Close(); err != nil {
				t.Errorf("close: %v", err)
			}
			s.adjust = good
			members["n3"] = s.open("n3")
			for name, m := range members {
				awaitReady(t, name, m)
			}
			acquire(t, members["n3"], "a", "c")
		})
	}
}

// The certificates count for a running cluster as well: one that runs is joined
// by nobody who has none.
func TestRestartWithoutTheRightCertificate(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	ca, stranger := certtest.NewCA(t, "test CA"), certtest.NewCA(t, "test CA")
	s := newSite(t, names(3)...)
	s.adjust = func(cfg *embed.Config) { cfg.PeerTLS = ca.Mutual(t, cfg.Name) }
	members := s.start(names(3)...)
	if err := members["n3"].Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	cfg := s.config("n3")
	cfg.PeerTLS = stranger.Mutual(t, "n3")
	ctx, cancel := context.WithTimeout(context.Background(), 50*tick)
	defer cancel()
	if m, err := embed.Start(ctx, cfg); err == nil {
		_ = m.Close()
		t.Error("it serves")
	}
	acquire(t, members["n1"], "a", "c")
	acquire(t, s.start("n3")["n3"], "b", "c")
}
