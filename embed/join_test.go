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

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/pb"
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
	testsize.FullOnly(t)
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
		{"exceeds the recovery pause"}, {"log=audit", "action=remove", "n1 is closing"}, {"rejected a connection", "same secret"}, {"instance=stranger", "same secret"},
	} {
		eventually(t, fmt.Sprint(words), func() bool { return s.log.says(words...) })
	}
	if !extra.IsMember() || stranger.IsMember() {
		t.Error("the seat has not gone from n1 to n4")
	}

	// n1 keeps its log until it hears a leader that stays, and Close does not wait for that.
	former := s.start("n1")["n1"]
	eventually(t, "n1 erases its log", func() bool { return !former.IsMember() && !walstore.HasCluster(filepath.Join(s.dir, "n1")) })
}

func TestLongJoinReplacesInitialClusterByRollingRestarts(t *testing.T) {
	testsize.LongOnly(t)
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
		loggedIn(members["n1"].StatusHandler()).ServeHTTP(page, request)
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

// A program with stubs from raftlock.proto cannot know which instances vote.
func TestInstanceWithoutAVoteForwardsWithTheCallersLimits(t *testing.T) {
	t.Parallel()
	s, text := newSite(t, names(3)...), secret.New()
	s.adjust = func(cfg *embed.Config) {
		joining(s, text)(cfg)
		cfg.ServeMembers, cfg.LeaveTimeout = true, 1
		cfg.Authorize = func(_ context.Context, call access.Call) (access.Rights, error) {
			return access.Rights{
				Identity: call.Name(), Lock: []string{"b/*"}, Look: []string{"b/*"}, Administer: true, Limits: access.Limits{Locks: 2},
			}, nil
		}
	}
	voters := s.start(names(3)...)
	s.move("n4")
	extra := s.start("n4")["n4"]
	acquire(t, extra, "a", "host")
	foreign := acquire(t, extra, "b/0", "host")
	connect := func(m *embed.Member) *grpc.ClientConn {
		conn, err := grpc.NewClient(m.ClientAddr(), grpc.WithTransportCredentials(credentials.NewTLS(clientTLS(t, text, "billing"))))
		wantError(t, "dial", err, nil)
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	plain, hour := pb.NewRaftLockClient(connect(extra)), durationpb.New(time.Hour)
	// The caller sends the headers of an instance that would have no limits.
	ctx := metadata.AppendToOutgoingContext(t.Context(), "raftlock-proxy", "false 0 0 0", "raftlock-proxy-view-bin", `{"version":1,"identity":"x","look":["*"]}`)
	for _, lock := range []string{"b/1", "b/2"} {
		got, err := plain.Acquire(ctx, &pb.AcquireRequest{LockId: lock, ClientId: "c", RequestId: "r", Asker: 7, Ttl: hour})
		if err != nil || got.GetLock().GetOwnerId() != "c" || lockInfo(t, extra, lock).OwnerID != "billing::c" {
			t.Fatalf("acquire %s: %v, %v", lock, got, err)
		}
	}
	for what, test := range map[string]struct {
		err  error
		want codes.Code
	}{
		"another lock":   {errorOf(plain.Acquire(ctx, &pb.AcquireRequest{LockId: "c", ClientId: "c"})), codes.PermissionDenied},
		"force":          {errorOf(plain.Release(ctx, &pb.ReleaseRequest{LockId: "b/0", ClientId: "::host", Version: foreign, Force: true})), codes.PermissionDenied},
		"a third lock":   {errorOf(plain.Acquire(ctx, &pb.AcquireRequest{LockId: "b/3", ClientId: "c"})), codes.ResourceExhausted},
		"a queue":        {errorOf(plain.EnqueueWaiter(ctx, &pb.EnqueueWaiterRequest{LockId: "b/3", ClientId: "c"})), codes.ResourceExhausted},
		"administration": {errorOf(pb.NewMembersClient(connect(extra)).Remove(ctx, &pb.RemoveMemberRequest{Name: "n1"})), codes.Unavailable},
	} {
		if status.Code(test.err) != test.want {
			t.Errorf("%s: %v, want %v", what, test.err, test.want)
		}
	}
	if got, _ := plain.Release(ctx, &pb.ReleaseRequest{LockId: "b/0", ClientId: "host", Version: foreign}); got.GetError().GetCode() != pb.ErrorCode_NOT_LOCK_OWNER {
		t.Errorf("release of another's lock: %v", got)
	}
	for want, req := range map[string]*pb.GetLocksRequest{
		"3 b/0 b/1 b/2": {},
		"3 b/1":         {Offset: 1, Limit: 1},
		"2 b/1 b/2":     {Filter: &pb.LockFilter{OwnerIdPattern: "c"}},
	} {
		for _, m := range []*embed.Member{extra, voters["n1"]} {
			page, err := pb.NewRaftLockClient(connect(m)).GetLocks(ctx, req)
			got := fmt.Sprint(page.GetTotalMatchingFilter())
			for _, l := range page.GetLocks() {
				got += " " + l.GetLockId()
			}
			if got != want {
				t.Errorf("%s lists %q, want %q: %v", m.Name(), got, want, err)
			}
		}
	}
	// A withdrawal ends only the grant of its own asker.
	for lock, asker := range map[string]uint64{"b/1": 7, "b/2": 8} {
		wantError(t, "withdraw", errorOf(plain.CancelWait(ctx, &pb.CancelWaitRequest{LockId: lock, ClientId: "c", RequestId: "r", Asker: asker})), nil)
		if free := lockInfo(t, extra, lock).OwnerID == ""; free != (asker == 7) {
			t.Errorf("after a withdrawal by %d, the lock is free: %t", asker, free)
		}
	}

	sdk, err := client.Dial(client.Config{Endpoints: []string{extra.ClientAddr()}, TLS: clientTLS(t, text, "shop")})
	wantError(t, "dial", err, nil)
	defer sdk.Close()
	eventually(t, "a call of the SDK that goes past the instance", func() bool {
		before := startedCalls(t, extra, "Acquire")
		wantError(t, "do", client.Do(t.Context(), sdk, "b/9", func(context.Context, int64) error { return nil }), nil)
		return startedCalls(t, extra, "Acquire") == before
	})
}

func TestCopyOfAVotersDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t, names(3)...)
	s.adjust = func(cfg *embed.Config) {
		joining(s, "")(cfg)
		cfg.LeaveTimeout = 1
	}
	wantError(t, "close", s.start(names(3)...)["n1"].Close(), nil)
	wantError(t, "copy", os.CopyFS(filepath.Join(s.dir, "copy"), os.DirFS(filepath.Join(s.dir, "n1"))), nil)
	original := s.start("n1")["n1"]
	s.move("copy")
	config := func() embed.Config {
		cfg := s.config("copy")
		cfg.Name = ""
		return cfg
	}
	clone := openMember(t, config())
	awaitDone(t, clone)
	wantError(t, "the end of the copy", clone.Err(), raftlock.ErrLocked)
	acquire(t, original, "a", "holder")
	wantError(t, "close", errors.Join(clone.Close(), original.Close()), nil)
	refusesOpen(t, config, raftlock.ErrLocked, "a copy of", s.addrs["n1"])
}

func TestVoterThatGotASecretTooEarlyBlamesTLS(t *testing.T) {
	t.Parallel()
	s := newSite(t, names(3)...)
	s.adjust = func(cfg *embed.Config) { cfg.TickInterval = 0 }
	wantError(t, "close", s.start(names(3)...)["n1"].Close(), nil)
	s.adjust = joining(s, secret.New())
	m := s.open("n1")
	eventually(t, "the advice about TLS", func() bool {
		probe := httptest.NewRecorder()
		m.HealthHandler().ServeHTTP(probe, httptest.NewRequest("GET", "/", nil))
		return strings.HasPrefix(probe.Body.String(), "TLS with other instances fails")
	})
}

func TestRemoteClientOutlastsItsOnlyEndpoint(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	s, text := newSite(t, names(3)...), secret.New()
	s.adjust = joining(s, text)
	var leader *embed.Member
	members := s.start(names(3)...)
	eventually(t, "a leader", func() bool {
		for _, leader = range members {
			if leader.Metrics(t.Context()).Raft.IsLeader {
				return true
			}
		}
		return false
	})
	locks, err := client.Dial(client.Config{Endpoints: []string{leader.ClientAddr()}, TLS: clientTLS(t, text, "billing"), EnableMetrics: true})
	wantError(t, "dial", err, nil)
	defer locks.Close()
	lists := func() bool { return errorOf(locks.GetLocks(t.Context(), &client.GetLocksRequest{})) == nil }
	eventually(t, "two connections to each voter", func() bool {
		return lists() && locks.GetMetrics().GetConnectionCount() >= 6
	})
	wantError(t, "close", leader.Close(), nil)
	eventually(t, "an answer of another voter", lists)
}
