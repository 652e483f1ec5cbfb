package embed_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// Three instances that name no other member would be three clusters, and each would
// grant the same locks.
func TestClusterOfOneMustBeAskedFor(t *testing.T) {
	t.Parallel()
	for name, cluster := range map[string]map[string]string{
		"no members": nil, "itself only": {"n1": "127.0.0.1:0"},
	} {
		cfg := embed.Config{Name: "n1", DataDir: filepath.Join(t.TempDir(), "data"), InitialCluster: cluster, TickInterval: tick}
		m, err := embed.Open(cfg)
		if err == nil {
			_ = m.Close()
			t.Fatalf("%s: opened", name)
		}
		for _, says := range []string{"config: InitialCluster: ", "name all of them", "set Standalone"} {
			if !strings.Contains(err.Error(), says) {
				t.Errorf("%s: the error does not say %q: %v", name, says, err)
			}
		}
		if _, err := os.Stat(cfg.DataDir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: the data directory is there: %v", name, err)
		}

		cfg.Standalone = true
		m = openMember(t, cfg)
		awaitReady(t, "n1", m)
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		cfg.Standalone = false // the directory says it now
		awaitReady(t, "n1", openMember(t, cfg))
	}
}

// What an attempt with other members has left does not become a cluster of one.
func TestLeftoverOfAFirstStartIsNoClusterOfOne(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2")
	if err := s.open("n1").Close(); err != nil { // n2 never came
		t.Fatal(err)
	}
	cfg := s.config("n1")
	cfg.InitialCluster = nil
	if m, err := embed.Open(cfg); err == nil {
		_ = m.Close()
		t.Fatal("opened")
	} else if !strings.Contains(err.Error(), "set Standalone") {
		t.Error(err)
	}
}

// A cluster of one becomes one of three, as the error says that a member gives who is
// started with three names too early.
func TestGrowFromOneToThree(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1")
	members := s.start("n1")
	held := acquire(t, members["n1"], "held", "c")
	closeAll(t, members)
	alone := s.config("n1")

	// Nobody listens there. A listener that never answers would hold Open up for 5 s.
	s.addrs["n2"], s.addrs["n3"] = testport.Reserve(t), testport.Reserve(t)
	m, err := embed.Open(s.config("n1"))
	if err == nil {
		_ = m.Close()
		t.Fatal("opened")
	}
	for _, says := range []string{
		"start this member with InitialCluster n1=" + s.addrs["n1"] + ",", "`raftlock member add n2 " + s.addrs["n2"] + "`",
		"If n2 was removed, take it out of InitialCluster",
	} {
		if !strings.Contains(err.Error(), says) {
			t.Errorf("the error does not say %q: %v", says, err)
		}
	}

	first := openMember(t, alone)
	awaitReady(t, "n1", first)
	for i, name := range []string{"n2", "n3"} {
		change(t, "add "+name, func(ctx context.Context) error { return first.Node().AddMember(ctx, name, s.addrs[name]) })
		s.start(name)
		awaitVoters(t, first, 2+i)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if info := lockInfo(t, s.start("n1")["n1"], "held"); info.Version != held {
		t.Errorf("the lock of the first member: %+v, want token %d", info, held)
	}
}
