package embed_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestJoinRefusesBadSettings(t *testing.T) {
	local := []string{testport.Reserve(t)}
	for want, cfg := range map[string]embed.Config{
		"Secret: is required":    {Join: []string{"peers.invalid:7101"}, Insecure: true},
		"not a host and a port":  {Join: []string{""}},
		"must be 3 or 5":         {Join: local, Voters: 4},
		"InitPause: is required": {Join: local, AutoInit: true},
		"needs AutoInit":         {Join: local, InitPause: time.Second},
		"set only one":           {Join: local, Standalone: true},
		"passphrase":             {Join: local, Secret: "hunter2"},
		"Join: is required":      {Name: "n1", Standalone: true, Zone: "a"},

		"Arbiter: replaces":           {Name: "n1", Standalone: true, Arbiter: new(arbitertest.Memory)},
		"ArbiterGrace: needs Arbiter": {Join: local, Ephemeral: true, ArbiterGrace: time.Minute},
		"ArbiterGrace: must be":       {Join: local, Ephemeral: true, Arbiter: new(arbitertest.Memory), ArbiterGrace: time.Second},
		"config: Arbiter: ":           {Join: local, Ephemeral: true, Arbiter: arbiter.SQL(nil, fence.PostgreSQL, "billing")},
	} {
		cfg.DataDir = t.TempDir()
		if _, err := embed.Open(cfg); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestFormerInstanceFormsNoClusterWithoutJoin(t *testing.T) {
	cfg := embed.Config{Name: "n1", Join: []string{testport.Reserve(t)}, DataDir: t.TempDir()}
	wantError(t, "close", openMember(t, cfg).Close(), nil)
	cfg.Join, cfg.InitialCluster = nil, map[string]string{"n1": cfg.Join[0], "n2": testport.Reserve(t)}
	refusesOpen(t, func() embed.Config { return cfg }, raftlock.ErrWrongCluster, "set Join again")
}

func TestJoinNeedsACertificateForItsAddress(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	s, ca := newSite(t, names(3)...), certtest.NewCA(t, "ca")
	s.adjust = func(cfg *embed.Config) {
		joining(s, "")(cfg)
		cfg.PeerTLSFiles = embed.TLSFiles(ca.Files(t, certtest.Leaf{Name: cfg.Name}))
	}
	acquire(t, s.start(names(3)...)["n1"], "a", "c")
	s.move("n4")
	cfg := s.config("n4")
	cfg.AdvertisePeer = strings.Replace(s.addrs["n4"], "127.0.0.1", "localhost", 1)
	if _, err := embed.Open(cfg); !strings.Contains(fmt.Sprint(err), "AdvertisePeer: must be a host") {
		t.Errorf("got %v", err)
	}
}

// The CA may have signed the certificates of other servers, too.
func TestJoinRefusesACertificateForAHostThatIsNotListed(t *testing.T) {
	t.Parallel()
	s, ca := newSite(t, names(2)...), certtest.NewCA(t, "ca")
	refused, tell := context.WithTimeout(t.Context(), time.Minute)
	defer tell()
	for _, name := range names(2) {
		cfg := s.config(name)
		joining(s, "")(&cfg)
		cfg.PeerTLSFiles = embed.TLSFiles(ca.Files(t, certtest.Leaf{Name: name}))
		if name == "n1" {
			listed := strings.Replace(s.addrs[name], "127.0.0.1", "localhost", 1)
			cfg.Join = []string{listed, strings.Replace(s.addrs["n2"], "127.0.0.1", "localhost", 1)}
			cfg.Logger = slog.New(slog.NewTextHandler(onText{"is not listed in Join", tell}, nil))
		}
		m, err := embed.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
	}
	if <-refused.Done(); !errors.Is(refused.Err(), context.Canceled) {
		t.Error("no instance was refused")
	}
}

// onText is a log that calls seen for each line with that text.
type onText struct {
	text string
	seen func()
}

func (o onText) Write(line []byte) (int, error) {
	if strings.Contains(string(line), o.text) {
		o.seen()
	}
	return len(line), nil
}
