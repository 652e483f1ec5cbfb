package embed_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/metrics"
)

// joining makes a site's instances use Join. Each listens at its address of the site.
func joining(s *site, text string) func(*embed.Config) {
	return func(cfg *embed.Config) {
		if cfg.PeerListener == nil {
			cfg.ListenPeer = s.addrs[cfg.Name]
		}
		cfg.Join, cfg.InitialCluster, cfg.Secret = slices.Collect(maps.Values(s.addrs)), nil, text
		cfg.AutoInit, cfg.InitPause, cfg.TickInterval = true, time.Millisecond, 0
	}
}

func TestJoinServesProgramsAtItsOnePort(t *testing.T) {
	t.Parallel()
	s, text := newSite(t, names(3)...), secret.New()
	s.adjust = func(cfg *embed.Config) {
		joining(s, text)(cfg)
		cfg.Authorize = func(_ context.Context, call access.Call) (access.Rights, error) {
			return access.Rights{Identity: call.Name(), Lock: []string{"invoices*"}, Limits: access.Limits{Locks: 2}}, nil
		}
	}
	members := s.start(names(3)...)
	s.move("n4")
	extra := s.start("n4")["n4"]
	if extra.IsMember() || extra.Metrics(t.Context()).Instance.Role != "client" || extra.ClientAddr() != extra.PeerAddr() {
		t.Error("the fourth instance is no client with one port")
	}
	token := acquire(t, extra, "a", "holder")
	renew := &client.RenewRequest{LockID: "a", ClientID: "holder", Version: token, NewTTL: longTTL}
	wantError(t, "renew in another role", errorOf(members["n1"].Client().Renew(t.Context(), renew)), nil)

	locks, err := client.Dial(client.Config{Endpoints: []string{extra.PeerAddr()}, TLS: clientTLS(t, text, "billing")})
	wantError(t, "dial", err, nil)
	defer locks.Close()
	for lock, want := range map[string]error{"invoices": nil, "a": client.ErrPermissionDenied} {
		eventually(t, "the answer about "+lock, func() bool {
			return errors.Is(errorOf(locks.Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "c", TTL: longTTL})), want)
		})
	}

	billing := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{clientTLS(t, text, "billing").Certificates[0].Leaf}}
	held := leaseBody(askAPI(t, extra, billing, "acquire", `{"lock": "invoices/1", "ttl": "1h"}`, 200))
	askAPI(t, extra, billing, "acquire", `{"lock": "invoices/2"}`, 429)
	askAPI(t, extra, billing, "acquire", `{"lock": "a"}`, 403)
	askAPI(t, members["n1"], billing, "release", held, 200)
	if rpcs := members["n1"].Metrics(t.Context()).RPCs; !slices.ContainsFunc(rpcs, func(r metrics.RPC) bool { return r.Method == "Release" && r.Started == 1 }) {
		t.Errorf("the release over HTTP is not counted: %+v", rpcs)
	}

	s.move("stranger")
	cfg := s.config("stranger")
	cfg.Secret = secret.New()
	stranger := openMember(t, cfg)
	wantError(t, "close", members["n1"].Close(), nil)
	for _, words := range [][]string{
		{"renewed for longer"}, {"log=audit", "action=remove", "n1 is closing"}, {"refuse a connection", "same secret"}, {"instance=stranger", "same secret"},
	} {
		eventually(t, fmt.Sprint(words), func() bool { return s.log.says(words...) })
	}
	if !extra.IsMember() || stranger.IsMember() || walstore.HasCluster(filepath.Join(s.dir, "n1")) {
		t.Error("the seat has not gone from n1 to n4")
	}
}

func TestJoinReplacesInitialClusterByRollingRestarts(t *testing.T) {
	t.Parallel()
	s := newSite(t, names(3)...)
	s.adjust = func(cfg *embed.Config) { cfg.TickInterval = 0 }
	members := s.start(names(3)...)
	token := acquire(t, members["n1"], "a", "holder")
	s.adjust = joining(s, "")
	for _, name := range names(3) {
		wantError(t, "close", members[name].Close(), nil)
		members[name] = s.start(name)[name]
		lockInfo(t, members[name], "a")
	}
	s.move("n4")
	extra := s.start("n4")["n4"]
	eventually(t, "the client on the page", func() bool {
		page, request := httptest.NewRecorder(), httptest.NewRequest("GET", "http://localhost/?format=json", nil)
		request.RemoteAddr = "127.0.0.1:1"
		members["n1"].StatusHandler().ServeHTTP(page, request)
		return strings.Contains(page.Body.String(), `"n4"`)
	})
	wantError(t, "close", members["n1"].Close(), nil)
	members["n1"] = s.start("n1")["n1"]
	wantError(t, "close", members["n2"].Close(), nil)
	if !extra.IsMember() || !members["n1"].IsMember() || lockInfo(t, extra, "a").Version != token {
		t.Error("the successors lack their seats, or the lock")
	}
}

func TestJoinNeverEmptiesADamagedDirectory(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1")
	closeAll(t, s.start("n1"))
	cfg := embed.Config{Join: []string{s.addrs["n1"]}, DataDir: filepath.Join(s.dir, "n1")}
	for _, file := range []string{"member.json", "instance/state.json"} {
		wantError(t, "write", os.WriteFile(filepath.Join(cfg.DataDir, file), []byte("{}"), 0o600), nil)
		refusesOpen(t, func() embed.Config { return cfg }, raftlock.ErrCorrupt, filepath.Base(file))
	}
}
