package embed_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/kubetest"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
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

func TestStandaloneWarnsUnlessTheProgramNamesIt(t *testing.T) {
	for _, c := range []struct {
		inProgram, inVariable string
		warns                 bool
	}{{"", "", true}, {"", "web-1", true}, {"n1", "", false}, {"n1", "web-1", false}} {
		t.Setenv("RAFTLOCK_NAME", c.inVariable)
		var logged testlog.Buffer
		cfg := embed.Config{Standalone: true, Name: c.inProgram, DataDir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(&logged, nil))}
		if err := embed.Run(t.Context(), cfg, func(context.Context, *embed.Member) error { return nil }); err != nil {
			t.Fatal(err)
		}
		if warns := strings.Contains(logged.String(), `level=WARN msg="this instance is standalone`); warns != c.warns {
			t.Errorf("%+v has logged:\n%s", c, logged.String())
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
