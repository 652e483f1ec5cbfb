package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// database says of itself what a SQLite store does.
type database struct{ *arbitertest.Memory }

func (database) Describe() arbiter.Description {
	return arbiter.Description{KeepsSecrets: true, Local: true}
}

// startWithArbiter starts an instance for each configuration, in a cache directory of the test's own.
func startWithArbiter(t *testing.T, db database, configs ...embed.Config) (all []*embed.Member) {
	home, err := os.MkdirTemp("", "") // t.TempDir can be too long for a socket
	noError(t, err)
	t.Cleanup(func() { noError(t, os.RemoveAll(home)) })
	t.Setenv("XDG_CACHE_HOME", home)
	for _, cfg := range configs {
		cfg.Arbiter, cfg.ArbiterGrace, cfg.LeaveTimeout, cfg.ListenPeer = db, 10*time.Second, max(cfg.LeaveTimeout, 100*time.Millisecond), "127.0.0.1:0"
		m, err := embed.Open(cfg)
		noError(t, err)
		t.Cleanup(func() { _ = m.Close() }) // it may take too long on a busy machine
		all = append(all, m)
	}
	for _, m := range all {
		select {
		case <-m.Ready():
		case <-time.After(patience):
			t.Fatal("the cluster does not come up")
		}
	}
	return all
}

// The tests name their instances with --local, because other tests' instances may run beside them.
func TestCommandsWorkBesideAnInstanceOfAnyRole(t *testing.T) {
	testsize.FullOnly(t)
	names := []string{"beside-1", "beside-2", "beside-3", "beside-4"}
	all := startWithArbiter(t, database{new(arbitertest.Memory)},
		embed.Config{Name: names[0]}, embed.Config{Name: names[1]}, embed.Config{Name: names[2]}, embed.Config{Name: names[3], DataDir: t.TempDir()})
	for _, name := range names {
		_, err := all[0].Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "invoices", ClientID: "holder-of-it", TTL: 30 * time.Second})
		noError(t, err)
		for _, c := range [][2]string{
			{"get invoices", "holder-of-it"}, {"ls", "holder-of-it"}, {"top", "holder-of-it"}, {"status", name},
			{"backup --live " + filepath.Join(t.TempDir(), "backup"), "Locks held: 1."}, {"backup --live -", "holder-of-it"},
			{"jobs --json", "[]"}, {"release invoices --force", "released invoices"},
		} {
			wantRun(t, 0, c[1], append(strings.Fields(c[0]), "--local", name)...)
		}
	}
	wantRun(t, exit.Failed, "has a quorum", "recover", "--live", "--pause=0s", "--local", names[0])
	page, err := http.Get(startUI(t, "--local", names[0]) + "?format=json")
	noError(t, err)
	defer page.Body.Close()
	if text, _ := io.ReadAll(page.Body); !strings.Contains(string(text), names[3]) {
		t.Errorf("the page lacks an instance: %s", text)
	}
	wantRun(t, exit.Failed, "nightly", "job", "pause", "nightly", "--local", names[0])
	wantRun(t, exit.Usage, "unknown flag", "lock", "invoices", "--local", names[0], "--", "true")
}

func TestPolicyAppliesBesideAnInstance(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policy.json")
	noError(t, os.WriteFile(file, []byte(`{"local.raftlock": {"look": ["invoices"]}}`), 0o600))
	policy, err := access.OpenPolicy(file)
	noError(t, err)
	all := startWithArbiter(t, database{new(arbitertest.Memory)},
		embed.Config{Name: "guarded", Authorize: policy.Authorize},
		embed.Config{Name: "closed", Authorize: func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{}, errors.New("nobody")
		}})
	for _, lock := range []string{"invoices", "payroll"} {
		_, err := all[0].Client().Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "holder-of-it", TTL: 30 * time.Second})
		noError(t, err)
	}
	wantRun(t, 0, "holder-of-it", "get", "invoices", "--local", "guarded")
	wantRun(t, exit.Failed, `"local.raftlock" lacks the permission "force"`, "release", "invoices", "--force", "--local", "guarded")
	wantRun(t, exit.Failed, `"local.raftlock" lacks the permission "administer"`, "backup", "--live", "-", "--local", "guarded")
	if listed := wantRun(t, 0, "invoices", "ls", "--local", "guarded"); strings.Contains(listed, "payroll") {
		t.Errorf("ls shows a lock that the policy hides:\n%s", listed)
	}
	wantRun(t, exit.Failed, `does not accept the caller "local.raftlock"`, "get", "invoices", "--local", "closed")
}
