package embed_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/base/settings"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/kubetest"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
)

// configFrom reads an environment with only these variables, given as NAME=value without the prefix.
func configFrom(t *testing.T, variables ...string) (embed.Config, error) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "RAFTLOCK_") {
			t.Setenv(name, "")
		}
	}
	for _, entry := range variables {
		name, value, _ := strings.Cut(entry, "=")
		t.Setenv("RAFTLOCK_"+name, value)
	}
	return embed.ConfigFromEnv()
}

func TestConfigFromEnvNeedsOneVariableOnALaptop(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, lock := range []string{"first start", "restart"} {
		cfg, err := configFrom(t, "STANDALONE=1")
		wantError(t, "read", err, nil)
		m, err := embed.Start(t.Context(), cfg)
		wantError(t, lock, err, nil)
		acquire(t, m, lock, "holder")
		wantError(t, "close", m.Close(), nil)
	}
}

func TestConfigFromEnvReadsEachVariable(t *testing.T) {
	text, file := secret.New(), filepath.Join(t.TempDir(), "secret")
	wantError(t, "write", os.WriteFile(file, []byte(text), 0o600), nil)
	for _, c := range []struct {
		variables []string
		want      embed.Config
	}{
		{
			[]string{`JOIN="a:1, b:1,"`, "STANDALONE=no", "SECRET=" + text, "EPHEMERAL=yes", "ZONE=z", "CERTIFICATE_HOSTS=x, y", "VOTERS=5", "VOTER_GRACE=1s",
				"LEAVE_TIMEOUT=1m", "AUTO_INIT=on", "INIT_PAUSE=1d", "ADVERTISE_PEER=a:1", "MEMORY=256Mi"},
			embed.Config{Join: []string{"a:1", "b:1"}, Secret: text, Ephemeral: true, Zone: "z", CertificateHosts: []string{"x", "y"}, Voters: 5, VoterGrace: time.Second,
				LeaveTimeout: time.Minute, AutoInit: true, InitPause: 24 * time.Hour, AdvertisePeer: "a:1", Memory: 256 << 20},
		},
		{
			[]string{"INITIAL_CLUSTER=n=a:1", "NAME=n", "CLUSTER_NAME=c", "DATA_DIR=d", "READMIT=1", "SECRET_FILE=" + file, "SECRET=unused",
				"LISTEN_PEER=:1", "LISTEN_CLIENT=:2", "ADVERTISE_CLIENT=a:2"},
			embed.Config{InitialCluster: map[string]string{"n": "a:1"}, Name: "n", ClusterName: "c", DataDir: "d", Readmit: true, Secret: text,
				ListenPeer: ":1", ListenClient: ":2", AdvertiseClient: "a:2"},
		},
		{
			[]string{"JOIN=a:1", "TICK_INTERVAL=200ms", "ELECTION_TICKS=40", "MAX_TTL=1h", "MAX_TABLE_BYTES=1Mi", "PEER_CA=ca", "PEER_CHECK=name", "CLIENT_KEY=key", "ALLOW_PAGE_RELEASE=1"},
			embed.Config{Join: []string{"a:1"}, TickInterval: 200 * time.Millisecond, ElectionTicks: 40, Limits: raftlock.Limits{MaxTTL: time.Hour, Bytes: 1 << 20},
				PeerTLSFiles: embed.TLSFiles{CA: "ca"}, PeerCheck: embed.PeerCheckName, ClientTLSFiles: embed.TLSFiles{Key: "key"}, PageRelease: true},
		},
	} {
		for _, form := range []string{"%s=%s", "%s=\"%s\"\r", "%s= '%s' "} {
			var variables []string
			for _, entry := range c.variables {
				name, value, _ := strings.Cut(entry, "=")
				variables = append(variables, fmt.Sprintf(form, name, value))
			}
			got, err := configFrom(t, variables...)
			wantError(t, form, err, nil)
			for field, value := range reflect.ValueOf(got).Fields() {
				if field.IsExported() && !reflect.DeepEqual(value.Interface(), reflect.ValueOf(c.want).FieldByName(field.Name).Interface()) {
					t.Errorf("%q gives the %s %v", variables, field.Name, value)
				}
			}
		}
	}
}

func TestConfigFromEnvReadsTheArbiter(t *testing.T) {
	api := kubetest.Start(t, "billing")
	api.Setenv()
	cfg, err := configFrom(t, "JOIN=a:1", `ARBITER="kubernetes:billing"`, "ARBITER_GRACE=5m", "SERVICE_ACCOUNT_DIR="+api.Dir)
	if err != nil || fmt.Sprint(cfg.Arbiter) != "Lease shop/billing" || cfg.ArbiterGrace != 5*time.Minute {
		t.Errorf("the arbiter is %v, with a grace period of %v: %v", cfg.Arbiter, cfg.ArbiterGrace, err)
	}
}

func TestConfigFromEnvDoesNotGuess(t *testing.T) {
	text := secret.New()
	for variables, want := range map[string]string{
		"DATA_DIR=d":                    "no mode",
		"STANDALONE=false JOIN=,":       "no mode",
		"JION=a:1":                      "did you mean RAFTLOCK_JOIN?",
		"STANDALONE=1 JOIN=a:1":         "two modes",
		"STANDALONE=maybe":              "RAFTLOCK_STANDALONE:",
		"JOIN=a:1 POLICY=missing.json":  "RAFTLOCK_POLICY:",
		"JOIN=a:1 DATA_DIR=~bob/locks":  "RAFTLOCK_DATA_DIR:",
		"JOIN=a:1 MEMORY=1,5GB":         "RAFTLOCK_MEMORY:",
		"JOIN=a:1 ARBITER=billing":      "RAFTLOCK_ARBITER: want kubernetes:NAME",
		"MEMORY=x LEAVE_TIMEOUT=20":     "RAFTLOCK_LEAVE_TIMEOUT:",
		"JOIN=a:1 SECRET=" + text + "x": "RAFTLOCK_SECRET:",
		"JOIN=a:1 SECRET_FILE=" + text:  "name of a file",
	} {
		if _, err := configFrom(t, strings.Fields(variables)...); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), text) {
			t.Errorf("%s: %v, want %q and no secret", variables, err, want)
		}
	}
}

func TestConfigFromEnvSetsTheFieldOfEachSetting(t *testing.T) {
	t.Chdir(t.TempDir())
	wantError(t, "write", os.WriteFile("Secret", []byte(secret.New()), 0o600), nil)
	wantError(t, "write", os.WriteFile("Authorize", []byte("{}"), 0o600), nil)
	for _, s := range settings.Member() {
		isRead := s.Field == ""
		for _, value := range []string{"1", "1s", "n=a:1", "kubernetes:a", s.Field} {
			mode := "STANDALONE=1"
			if s.Field == "Join" {
				mode = "STANDALONE="
			}
			cfg, err := configFrom(t, mode, strings.TrimPrefix(s.Variable(), "RAFTLOCK_")+"="+value)
			isRead = isRead || err == nil && !reflect.ValueOf(s.In(&cfg)).Elem().IsZero()
		}
		if !isRead {
			t.Errorf("%s does not set %s", s.Variable(), s.Field)
		}
	}
}

// envService is a standalone service whose certificates, policy and audit log come from variables.
func envService(t *testing.T, change func(*embed.Config), more ...string) (*guarded, *testlog.Buffer) {
	t.Chdir(t.TempDir())
	g, log := &guarded{site: &site{tb: t}, ca: certtest.NewCA(t, "ca")}, new(testlog.Buffer)
	g.must(os.WriteFile("policy.json", []byte(`{"billing": {"lock": ["a"]}}`), 0o600))
	files := g.ca.Files(t, certtest.Leaf{Name: "n1"})
	cfg, err := configFrom(t, append(more, "STANDALONE=1", "LISTEN_CLIENT=127.0.0.1:0", "POLICY=policy.json", "AUDIT_LOG=audit.json",
		"CLIENT_CERT="+files.Cert, "CLIENT_KEY="+files.Key, "CLIENT_CA="+files.CA)...)
	g.must(err)
	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	change(&cfg)
	g.members = map[string]*embed.Member{"n1": openMember(t, cfg)}
	awaitReady(t, "n1", g.members["n1"])
	return g, log
}

func TestPolicyOfTheEnvironmentAppliesAndIsFollowed(t *testing.T) {
	g, log := envService(t, func(*embed.Config) {}, "LISTEN_API=:1", "VOTRES=5")
	billing := g.dial("billing", "n1")
	takeB := func() error {
		return errorOf(billing.Acquire(t.Context(), &client.AcquireRequest{LockID: "b", ClientID: "web"}))
	}
	g.take(billing, "a", "web")
	wantError(t, "another lock", takeB(), client.ErrPermissionDenied)
	if audit, _ := os.ReadFile("audit.json"); !strings.Contains(string(audit), "billing") {
		t.Errorf("the audit log has %q", audit)
	}
	g.must(os.WriteFile("policy.json", []byte(`{"billing": {"lock": ["b"]}}`), 0o600))
	eventually(t, "the new policy applies", func() bool { return takeB() == nil })
	for _, want := range []string{"RAFTLOCK_LISTEN_API has no effect", "did you mean RAFTLOCK_VOTERS?"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
}

func TestProgramOverrulesTheEnvironment(t *testing.T) {
	t.Run("policy and audit log", func(t *testing.T) {
		g, log := envService(t, func(cfg *embed.Config) {
			cfg.Audit, cfg.Authorize = cfg.Logger, func(context.Context, access.Call) (access.Rights, error) {
				return access.Rights{Identity: "all", Lock: []string{"*"}}, nil
			}
		})
		g.take(g.dial("billing", "n1"), "b", "web")
		if _, err := os.Stat("audit.json"); err == nil || strings.Contains(log.String(), "policy.json") {
			t.Errorf("a replaced file is in use: %v\n%s", err, log)
		}
	})
	for name, change := range map[string]func(*embed.Config){
		"secret": func(cfg *embed.Config) { cfg.Secret = secret.New() },
		"TLS with CAs": func(cfg *embed.Config) {
			cfg.ClientTLS = &tls.Config{Certificates: make([]tls.Certificate, 1), ClientCAs: x509.NewCertPool(), ClientAuth: tls.RequireAndVerifyClientCert}
		},
		"TLS": func(cfg *embed.Config) {
			cfg.ClientTLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, os.ErrClosed }}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if _, log := envService(t, change, "PEER_CHECK=host"); !strings.Contains(log.String(), "RAFTLOCK_CLIENT_CERT, _KEY and _CA have no effect") {
				t.Errorf("no warning:\n%s", log)
			}
		})
	}
}

// Programs of earlier releases copy the variable into ClientTLSFiles themselves. That looks like no change.
func TestCAOfTheEnvironmentStaysIfTheProgramHasNone(t *testing.T) {
	g, _ := envService(t, func(cfg *embed.Config) {
		pair, err := tls.LoadX509KeyPair(os.Getenv("RAFTLOCK_CLIENT_CERT"), os.Getenv("RAFTLOCK_CLIENT_KEY"))
		if err != nil {
			t.Fatal(err)
		}
		cfg.Authorize, cfg.ClientTLS = nil, &tls.Config{Certificates: []tls.Certificate{pair}}
		cfg.ClientTLSFiles.CA = os.Getenv("RAFTLOCK_CLIENT_CA")
	})
	g.take(g.dial("billing", "n1"), "a", "web")
	cfg := client.DefaultClientConfig()
	cfg.Endpoints, cfg.TLSFiles.CA, cfg.RetryPolicy.MaxRetries = []string{g.members["n1"].ClientAddr()}, os.Getenv("RAFTLOCK_CLIENT_CA"), 0
	stranger, err := client.Dial(cfg)
	g.must(err)
	defer func() { g.must(stranger.Close()) }()
	if _, err := stranger.Acquire(t.Context(), &client.AcquireRequest{LockID: "b", ClientID: "web"}); err == nil {
		t.Error("a caller without a certificate has got a lock")
	}
}
