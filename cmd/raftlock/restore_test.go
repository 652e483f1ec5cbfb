package main

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

func TestRestoreWarnsOfWhatItAssumes(t *testing.T) {
	t.Parallel()
	say := func(line string, more ...string) string {
		var out strings.Builder
		if code := run(t.Context(), append(strings.Fields(line), more...), &out, &out); code != exit.Done {
			t.Fatalf("%s exits with %d: %s", line, code, &out)
		}
		return out.String()
	}
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	if out := say("restore --empty --name n2 --cluster-name shop --initial-cluster n1=h:1,n2=h:2 --data-dir", dir); strings.Contains(out, "will not start") {
		t.Errorf("nothing was assumed, but restore says:\n%s", out)
	}
	if out := say("restore --empty --dry-run --data-dir", t.TempDir()); !strings.Contains(out, "recover --live --empty") {
		t.Errorf("restore does not say what running instances need:\n%s", out)
	}
	say("backup --data-dir", dir, file)
	out := say("restore --dry-run --name n2 --from", file, "--data-dir", t.TempDir())
	for _, want := range []string{"the members n1, n2.", "--initial-cluster", `"raftlock"`, "--cluster-name"} {
		if !strings.Contains(out, want) {
			t.Errorf("restore does not say %q:\n%s", want, out)
		}
	}
}

func TestTokensGrowOnTheAdvisedWayOutOfJoin(t *testing.T) {
	t.Parallel()
	addr, joinDir, backup := testport.Reserve(t), t.TempDir(), filepath.Join(t.TempDir(), "backup")
	open := func(cfg embed.Config) *embed.Member {
		m, err := embed.Open(cfg)
		noError(t, err)
		t.Cleanup(func() { _ = m.Close() })
		return m
	}
	lastToken := func(m *embed.Member) (token int64) {
		noError(t, client.Do(t.Context(), m.Client(), "a", func(_ context.Context, given int64) error {
			token = given
			return nil
		}, client.WithWait(patience)))
		noError(t, m.Close())
		return token
	}
	joined := open(embed.Config{Join: []string{addr}, DataDir: joinDir})
	wantRun(t, 0, "Cluster bootstrapped", "init", "--endpoints", addr, "--pause=0s", "--expect=1", "--timeout=2m")
	wantRun(t, 0, "", "backup", "--live", "--endpoints", addr, backup)
	before, members := lastToken(joined), "n1="+addr+",n2="+testport.Reserve(t)
	cluster, err := embed.ParseCluster(members)
	noError(t, err)
	for _, source := range []string{"--from=" + backup, "--empty"} {
		dir := t.TempDir()
		wantRun(t, 0, "", "restore", source, "--name=n1", "--initial-cluster", members, "--data-dir", dir, "--pause=0s")
		if after := lastToken(open(embed.Config{Name: "n1", InitialCluster: cluster, DataDir: dir})); after <= before {
			t.Errorf("restore %s: token %d follows %d", source, after, before)
		}
	}
}
