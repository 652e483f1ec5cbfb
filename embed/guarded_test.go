package embed_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// guarded is a cluster with TLS and a policy.
type guarded struct {
	*site
	ca      *certtest.CA
	file    string
	policy  *access.Policy
	audit   *logBook
	members map[string]*embed.Member
}

func newGuarded(t *testing.T, size int, policy string, more ...func(*embed.Config)) *guarded {
	t.Helper()
	g := &guarded{site: newSite(t, names(size)...), ca: certtest.NewCA(t, "ca"), file: filepath.Join(t.TempDir(), "policy.json"), audit: &logBook{}}
	g.must(os.WriteFile(g.file, []byte(policy), 0o600))
	var err error
	g.policy, err = access.OpenPolicy(g.file)
	g.must(err)
	g.adjust = func(cfg *embed.Config) {
		files := embed.TLSFiles(g.ca.Files(t, certtest.Leaf{Name: cfg.Name}))
		cfg.ListenClient, cfg.PeerTLSFiles, cfg.ClientTLSFiles, cfg.ServeMembers = "127.0.0.1:0", files, files, true
		cfg.Authorize, cfg.Audit = g.policy.Authorize, slog.New(slog.NewTextHandler(g.audit, nil))
		for _, adjust := range more {
			adjust(cfg)
		}
	}
	g.members = g.start(names(size)...)
	return g
}

func (g *guarded) must(err error) {
	g.tb.Helper()
	if err != nil {
		g.tb.Fatal(err)
	}
}

func (g *guarded) setPolicy(policy string) {
	g.tb.Helper()
	g.must(os.WriteFile(g.file, []byte(policy), 0o600))
	_, err := g.policy.Reload()
	g.must(err)
}

// conn is a connection to a member, with the certificate of an identity.
func (g *guarded) conn(identity, member string) *grpc.ClientConn {
	g.tb.Helper()
	source, err := certs.Open(nil, g.ca.Files(g.tb, certtest.Leaf{Name: identity, ClientOnly: true}), nil)
	g.must(err)
	conn, err := grpc.NewClient(g.members[member].ClientAddr(), grpc.WithTransportCredentials(source.Credentials(nil)))
	g.must(err)
	g.tb.Cleanup(func() { _ = conn.Close() })
	return conn
}

// dial is a client that knows one member.
func (g *guarded) dial(identity, member string) client.Client {
	g.tb.Helper()
	cfg := client.DefaultClientConfig()
	cfg.Endpoints, cfg.DialTimeout = []string{g.members[member].ClientAddr()}, patience
	cfg.RetryPolicy.MaxRetries = 10
	cfg.TLSFiles = client.TLSFiles(g.ca.Files(g.tb, certtest.Leaf{Name: identity, ClientOnly: true}))
	locks, err := client.Dial(cfg)
	g.must(err)
	g.tb.Cleanup(func() { _ = locks.Close() })
	return locks
}

// take gets a lock for longer than the test.
func (g *guarded) take(locks client.Client, lock, id string) *client.Lock {
	g.tb.Helper()
	got, err := locks.Acquire(g.tb.Context(), &client.AcquireRequest{
		LockID: lock, ClientID: id, RequestID: "r", TTL: longTTL, Metadata: map[string]string{"of": id},
	})
	g.must(err)
	return got.Lock
}

func (g *guarded) enqueue(locks client.Client, lock, id string) {
	g.tb.Helper()
	_, err := locks.EnqueueWaiter(g.tb.Context(), &client.EnqueueWaiterRequest{LockID: lock, ClientID: id, Timeout: longTTL})
	g.must(err)
}

func (g *guarded) look(locks client.Client, lock string) *client.LockInfo {
	g.tb.Helper()
	ctx, cancel := context.WithTimeout(g.tb.Context(), patience)
	defer cancel()
	info, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: lock, IncludeWaiters: true})
	g.must(err)
	return info
}

// errorOf drops the result of a call.
func errorOf[R any](_ R, err error) error { return err }

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
