package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestInitFoundsOnceAndOnlyWithTheSecret(t *testing.T) {
	testsize.FullOnly(t)
	file, text := newSecretFile(t)
	addrs := strings.Join([]string{testport.Reserve(t), testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)}, ",")
	m, err := embed.Open(embed.Config{Join: []string{addrs}, Secret: text, DataDir: t.TempDir(), ServeMembers: true})
	noError(t, err)
	defer m.Close()
	ctx, stop := context.WithCancel(t.Context())
	var servers sync.WaitGroup
	defer servers.Wait()
	defer stop()
	for _, addr := range strings.Split(addrs, ",")[1:] {
		args := []string{"serve", "--join", addrs, "--listen-peer", addr, "--secret-file", file, "--data-dir", t.TempDir()}
		servers.Go(func() { run(ctx, args, io.Discard, io.Discard) })
	}
	at, with, base := "--endpoints="+addrs, "--secret-file="+file, filepath.Join(t.TempDir(), "billing")
	wantRun(t, 64, "--pause is required", "init", at, with)
	wantRun(t, 0, "Wrote", "cert", "billing", with, "--dir", filepath.Dir(base))
	wantRun(t, 69, "needs the secret", "init", at, "--pause=0s", "--timeout=2m", "--server-name", secret.InstanceName,
		"--cert", base+".pem", "--key", base+".key", "--ca", base+".ca.pem")
	wantRun(t, 1, "raftlock init", "status", at, with)
	wantRun(t, 69, "the cluster is not serving", "member", "list", "--endpoints", m.PeerAddr(), with)
	wantRun(t, 0, "Cluster bootstrapped", "init", at, with, "--pause=0s", "--timeout=2m", "--token-above=4000000000000000")
	wantRun(t, 1, "already bootstrapped", "init", at, with, "--pause=0s")
	got, err := m.Client().Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "c"})
	if noError(t, err); got.Lock.Version <= 4e15 {
		t.Errorf("the token is %d", got.Lock.Version)
	}
	eventually(t, "the roles", func() bool {
		var out bytes.Buffer
		return run(ctx, []string{"status", at, with}, &out, io.Discard) == 0 && strings.Contains(out.String(), "INSTANCE")
	})
	for addr := range strings.SplitSeq(addrs, ",") { // one of them is a client
		eventually(t, "the members at "+addr, func() bool {
			return run(ctx, []string{"member", "list", "--endpoints", addr, with}, io.Discard, io.Discard) == 0
		})
	}
}

func TestJoinManifestSetsOnlyKnownVariables(t *testing.T) {
	manifest, err := os.ReadFile("../../contrib/kubernetes-join.yaml")
	noError(t, err)
	help := wantRun(t, 0, "--join", "serve", "--help") + wantRun(t, 0, "--pause", "init", "--help")
	for _, rest := range strings.Split(string(manifest), "{name: RAFTLOCK_")[1:] {
		if name, _, _ := strings.Cut(rest, ","); !strings.Contains(help, "[$RAFTLOCK_"+name+"]") {
			t.Errorf("no flag reads RAFTLOCK_%s", name)
		}
	}
}
