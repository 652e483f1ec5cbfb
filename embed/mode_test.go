package embed_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/kubetest"
)

func TestOneErrorListsTheModes(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	for _, cfg := range []embed.Config{{}, {DataDir: dir}, {Name: "n1", DataDir: dir}, {Secret: secret.New(), ListenPeer: ":7101", Zone: "a"}} {
		_, err := embed.Open(cfg)
		if err == nil || strings.Count(err.Error(), "config: ") != 1 {
			t.Fatalf("got %v, want one error", err)
		}
		for _, mode := range []string{"no mode is set", "Arbiter", "Join", "InitialCluster", "Standalone"} {
			if !strings.Contains(err.Error(), mode) {
				t.Errorf("the error lacks %q: %v", mode, err)
			}
		}
	}
}

func TestStandaloneNeedsNoName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, isFirstStart := range []bool{true, false} {
		m, err := embed.Start(t.Context(), embed.Config{Standalone: isFirstStart, DataDir: dir, TickInterval: tick})
		if err != nil {
			t.Fatal(err)
		}
		if err := m.Close(); err != nil || m.Name() != "standalone" {
			t.Errorf("%q has ended with %v", m.Name(), err)
		}
	}
}

func TestLeaseIsAModeOfTheEnvironment(t *testing.T) {
	api := kubetest.Start(t, "billing")
	api.Setenv()
	if cfg, err := configFrom(t, "ARBITER=kubernetes:billing", "SERVICE_ACCOUNT_DIR="+api.Dir); err != nil || cfg.Arbiter == nil {
		t.Errorf("the arbiter is %v: %v", cfg.Arbiter, err)
	}
}
