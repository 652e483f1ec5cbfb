package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestStaleBackupKeepsAnExistingFile(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	secretFile, text := newSecretFile(t)
	addrs := []string{testport.Reserve(t), testport.Reserve(t)}
	var all []*embed.Member
	for _, addr := range addrs {
		m, err := embed.Open(embed.Config{Join: addrs, ListenPeer: addr, Secret: text, DataDir: t.TempDir(), LeaveTimeout: 1})
		noError(t, err)
		t.Cleanup(func() { _ = m.Close() })
		all = append(all, m)
	}
	at := []string{"--endpoints", addrs[0], "--secret-file", secretFile, "--timeout=2m"}
	wantRun(t, 0, "Cluster bootstrapped", append([]string{"init", "--pause=0s", "--expect=2"}, at...)...)
	awaitClusterStatus(t, 0, "Voters: 2", at...)
	noError(t, all[1].Close())

	file := filepath.Join(t.TempDir(), "backup")
	backup := append([]string{"backup", "--live", file}, at...)
	wantRun(t, 0, "WARNING", backup...)
	noError(t, os.WriteFile(file, []byte("newer"), 0o600))
	isKept := func() bool {
		content, err := os.ReadFile(file)
		noError(t, err)
		return string(content) == "newer"
	}
	if wantRun(t, 69, "--allow-stale", backup...); !isKept() {
		t.Error("a stale backup has replaced the file")
	}
	if wantRun(t, 0, "WARNING", append(backup, "--allow-stale")...); isKept() {
		t.Error("--allow-stale has not replaced the file")
	}
	wantRun(t, 64, "needs --live", "backup", "--allow-stale", "--data-dir", t.TempDir(), file)
}
