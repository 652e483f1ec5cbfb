package embed_test

import (
	"context"
	"log/slog"
	"os"
	"testing"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// startWithPolicy is the program that the documentation of package access shows.
func startWithPolicy(ctx context.Context, cfg embed.Config, logger, audit *slog.Logger) (*embed.Member, error) {
	files := embed.TLSFiles{Cert: "n1.pem", Key: "n1.key", CA: "ca.pem"}
	cfg.PeerTLSFiles, cfg.PeerCheck, cfg.ClientTLSFiles = files, embed.PeerCheckName, files
	policy, err := access.OpenPolicy("policy.json")
	if err != nil {
		return nil, err
	}
	go policy.Watch(ctx, logger, audit)
	cfg.Authorize, cfg.Audit = policy.Authorize, audit
	return embed.Start(ctx, cfg)
}

func TestPolicyFromCodeApplies(t *testing.T) {
	must := (&guarded{site: &site{tb: t}}).must

	t.Chdir(t.TempDir())
	ca, files := certtest.NewCA(t, "ca"), certs.Files{Cert: "n1.pem", Key: "n1.key", CA: "ca.pem"}
	ca.Issue(t, files, certtest.Leaf{Name: "n1"})
	certtest.Trust(t, files, ca)
	must(os.WriteFile("policy.json", []byte(`{"billing": {"lock": ["a"]}}`), 0o600))
	m, err := startWithPolicy(t.Context(), embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0"}, nil, nil)
	must(err)
	defer m.Close()
	g := &guarded{site: &site{tb: t}, ca: ca, members: map[string]*embed.Member{"n1": m}}
	billing := g.dial("billing", "n1")
	g.take(billing, "a", "web")
	wantError(t, "another lock", errorOf(billing.Acquire(t.Context(), &client.AcquireRequest{LockID: "b", ClientID: "web"})), client.ErrPermissionDenied)
}
