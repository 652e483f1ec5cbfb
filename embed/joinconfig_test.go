package embed_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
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
	if _, err := embed.Open(cfg); !strings.Contains(fmt.Sprint(err), "AdvertisePeer: give a host") {
		t.Errorf("got %v", err)
	}
}
