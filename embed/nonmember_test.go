package embed_test

import (
	"context"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// newService is a site whose instances share one configuration. Each start of a member
// picks another client port.
func newService(t *testing.T, members ...string) *site {
	s := newSite(t, members...)
	s.adjust = func(cfg *embed.Config) {
		cfg.ListenClient, cfg.Standalone = "127.0.0.1:0", len(members) == 1 && cfg.Name == members[0]
	}
	return s
}

func healthText(m *embed.Member) (code int, text string) {
	answer := httptest.NewRecorder()
	m.HealthHandler().ServeHTTP(answer, httptest.NewRequest("GET", "/", nil))
	return answer.Code, answer.Body.String()
}

// takeTurn holds a lock for a moment, and returns its token.
func takeTurn(t *testing.T, m *embed.Member) (token int64) {
	t.Helper()
	err := client.Do(t.Context(), m.Client(), "turn", func(_ context.Context, got int64) error {
		token = got
		return nil
	}, client.WithWait(patience))
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func TestInstanceThatIsNotNamedIsAClient(t *testing.T) {
	t.Parallel()
	s := newService(t, "n1", "n2", "n3")
	web := s.open("web-7") // before any member is up
	if code, _ := healthText(web); code != 503 || isClosed(web.Ready()) {
		t.Errorf("without members: health %d, ready %t", code, isClosed(web.Ready()))
	}
	members := s.start("n1", "n2", "n3")
	awaitReady(t, "web-7", web)
	if web.IsMember() || web.Node() != nil || !members["n1"].IsMember() || !web.Metrics(t.Context()).Client {
		t.Error("web-7 counts as a member, or n1 does not")
	}
	if _, err := os.Stat(s.config("web-7").DataDir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the client has a data directory: %v", err)
	}
	eventually(t, "the client is healthy", func() bool {
		code, text := healthText(web)
		return code == 200 && strings.HasSuffix(text, "\"web-7\" runs as a client\n")
	})
	first := takeTurn(t, members["n1"])
	_ = web.Client().Close() // the instance's other users must not notice
	second := takeTurn(t, web)

	closeAll(t, members)
	s.start("n1", "n2", "n3")
	if third := takeTurn(t, web); first >= second || second >= third {
		t.Errorf("tokens %d, %d, %d", first, second, third)
	}
	if err := web.Close(); err != nil || !isClosed(web.Done()) {
		t.Errorf("close: %v", err)
	}
	if _, err := web.Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"}); !errors.Is(err, client.ErrClientClosed) {
		t.Errorf("a call after Close: %v", err)
	}
}

// A client instance shows its own certificate at both ports, and the policy applies to it.
func TestClientInstanceWithTLSAndAPolicy(t *testing.T) {
	t.Parallel()
	ca, file := certtest.NewCA(t, "ca"), filepath.Join(t.TempDir(), "policy.json")
	if err := os.WriteFile(file, []byte(`{"web": {"lock": ["turn"]}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	policy, err := access.OpenPolicy(file)
	if err != nil {
		t.Fatal(err)
	}
	s := newService(t, "n1")
	open := func(name string) *embed.Member {
		cfg, files := s.config(name), embed.TLSFiles(ca.Files(t, certtest.Leaf{Name: name}))
		cfg.PeerTLSFiles, cfg.ClientTLSFiles, cfg.PeerCheck, cfg.Authorize = files, files, embed.PeerCheckName, policy.Authorize
		m := openMember(t, cfg)
		awaitReady(t, name, m)
		return m
	}
	open("n1")
	web := open("web")
	takeTurn(t, web)
	if _, err := web.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "other", ClientID: "a"}); !errors.Is(err, client.ErrPermissionDenied) {
		t.Errorf("a lock that the policy does not allow: %v", err)
	}
}

func TestClientInstanceSendsOnlyTheTraceAndWhatItsOptionsAdd(t *testing.T) {
	t.Parallel()
	const trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	var seen atomic.Value
	s := newService(t, "n1")
	cfg := s.config("n1")
	cfg.ServerOptions = []grpc.ServerOption{grpc.UnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if md, _ := metadata.FromIncomingContext(ctx); strings.HasSuffix(info.FullMethod, "/Acquire") {
			seen.Store(strings.Join(append(md["traceparent"], md["authorization"]...), " "))
		}
		return handle(ctx, req)
	})}
	awaitReady(t, "n1", openMember(t, cfg))
	request := metadata.AppendToOutgoingContext(t.Context(), "traceparent", trace, "authorization", "secret")
	signs := grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		return next(metadata.AppendToOutgoingContext(ctx, "authorization", "own"), method, req, reply, cc, opts...)
	})
	for want, options := range map[string][]grpc.DialOption{trace: nil, trace + " own": {signs}} {
		cfg := s.config("web")
		cfg.DialOptions = options
		err := client.Do(request, openMember(t, cfg).Client(), "a", func(context.Context, int64) error { return nil }, client.WithWait(patience))
		if err != nil || seen.Load() != want {
			t.Errorf("the member sees %q, want %q: %v", seen.Load(), want, err)
		}
	}
}

func TestMistypedNameOnAMembersDiskIsRefused(t *testing.T) {
	t.Parallel()
	s := newService(t, "n1", "n2", "n3")
	if err := s.open("n3").Close(); err != nil {
		t.Fatal(err)
	}
	cfg := s.config("n3")
	cfg.Name = "n33"
	if _, err := embed.Open(cfg); !errors.Is(err, raftlock.ErrWrongCluster) || !strings.Contains(err.Error(), `belongs to member "n3"`) {
		t.Errorf("got %v", err)
	}
}

func TestMistypedNameOnAnEmptyDiskIsShown(t *testing.T) {
	t.Parallel()
	s := newService(t, "n1", "n2", "n3")
	members := s.start("n1", "n2", "n3")
	if err := members["n3"].Close(); err != nil {
		t.Fatal(err)
	}
	typo := s.open("n33")
	const warning = `"n33" runs as a client and has never reached member n3: if it should be that member, correct its Name`
	for _, m := range []*embed.Member{typo, members["n1"], members["n2"]} {
		eventually(t, "health has the warning", func() bool {
			_, text := healthText(m)
			return strings.Contains(text, warning)
		})
	}
	eventually(t, "the client and a member log it", func() bool {
		return s.log.says("WARN", "a member is missing from the cluster; check Name and InitialCluster", "instance=n33") && s.log.says("WARN", "correct its Name", "member=n1", "peer=n3")
	})
}

func TestClientWithTheNameOfAMemberIsShown(t *testing.T) {
	t.Parallel()
	s := newService(t, "n1", "n2", "n3")
	if err := s.start("n1", "n2", "n3")["n3"].Close(); err != nil {
		t.Fatal(err)
	}
	cfg := s.config("n3")
	delete(cfg.InitialCluster, "n3")
	openMember(t, cfg)
	eventually(t, "it logs that it is missed", func() bool { return s.log.says("WARN", "the cluster has a member of this name") })
}

func TestClientSaysWhyItCannotStart(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(member, web *embed.Config){
		"member n1 serves no clients":          func(member, _ *embed.Config) { member.ListenClient = "" },
		"check InitialCluster and ClusterName": func(_, web *embed.Config) { web.ClusterName = "other" },
	} {
		s := newService(t, "n1")
		member, web := s.config("n1"), s.config("web")
		change(&member, &web)
		awaitReady(t, "n1", openMember(t, member))
		m := openMember(t, web)
		m.Client().SetRetryPolicy(client.RetryPolicy{InitialBackoff: time.Millisecond})
		eventually(t, "a call says: "+want, func() bool {
			_, err := m.Client().Health(t.Context(), &client.HealthRequest{})
			return err != nil && strings.Contains(err.Error(), want)
		})
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := embed.Start(ctx, web); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), `"web" runs as a client`) {
			t.Errorf("Start: %v", err)
		}
	}
}

// The member has the certificate of another, which is valid for the same host.
func TestClientInstanceChecksTheNameOfAMember(t *testing.T) {
	t.Parallel()
	ca, s := certtest.NewCA(t, "ca"), newService(t, "n1")
	member, web := s.config("n1"), s.config("web")
	member.PeerTLSFiles = embed.TLSFiles(ca.Files(t, certtest.Leaf{Name: "n3"}))
	web.PeerTLSFiles, web.PeerCheck = embed.TLSFiles(ca.Files(t, certtest.Leaf{Name: "web"})), embed.PeerCheckName
	member.ClientTLSFiles, web.ClientTLSFiles = member.PeerTLSFiles, web.PeerTLSFiles
	awaitReady(t, "n1", openMember(t, member))
	locks := openMember(t, web).Client()
	locks.SetRetryPolicy(client.RetryPolicy{InitialBackoff: time.Millisecond})
	eventually(t, "a call names the fault", func() bool {
		_, err := locks.Health(t.Context(), &client.HealthRequest{})
		if err == nil {
			t.Fatal("the instance has used the member")
		}
		return strings.Contains(err.Error(), "does not name the member")
	})
}

// Probes need no certificate. Each call to a member counts against the limits of the instance.
func TestProbesOfAClientInstanceShareItsCalls(t *testing.T) {
	t.Parallel()
	const probes = 1000
	var calls atomic.Int64
	s := newService(t, "n1")
	cfg := s.config("n1")
	cfg.Authorize = func(context.Context, access.Call) (access.Rights, error) {
		calls.Add(1)
		return access.Rights{Identity: "web"}, nil
	}
	awaitReady(t, "n1", openMember(t, cfg))
	web := s.start("web")["web"]
	for range probes {
		healthText(web)
	}
	if got := calls.Load(); got > probes/2 {
		t.Errorf("%d probes have made %d calls", probes, got)
	}
}

func TestCloseHandsALeadOverWithoutJoin(t *testing.T) {
	t.Parallel()
	members := newService(t, names(3)...).start("n1", "n2", "n3", "no-member")
	for _, name := range []string{"no-member", "n1"} {
		ctx, stop := context.WithCancel(t.Context())
		leads, ended := make(chan struct{}), make(chan error)
		go func() {
			ended <- client.Lead(ctx, members[name].Client(), "turn", func(ctx context.Context, _ int64) error {
				close(leads)
				<-ctx.Done()
				time.Sleep(20 * time.Millisecond) // the work takes a moment to stop
				return nil
			}, client.WithTTL(longTTL))
		}()
		<-leads
		stop()
		wantError(t, "close", members[name].Close(), nil)
		wantError(t, "lead", <-ended, nil)
		takeTurn(t, members["n2"])
	}
}
