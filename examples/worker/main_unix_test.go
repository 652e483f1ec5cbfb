//go:build unix

package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

func TestMain(m *testing.M) {
	if os.Getenv("WORKER") != "" { // a worker that the test has started
		main()
		return
	}
	os.Exit(m.Run())
}

type worker struct {
	*exec.Cmd
	logs *bufio.Scanner
}

func startWorker(ctx context.Context, t *testing.T, endpoint string, flags ...string) worker {
	cmd := exec.CommandContext(ctx, os.Args[0], append(flags, "-endpoints", endpoint)...)
	cmd.Env = append(os.Environ(), "WORKER=1")
	stderr, err := cmd.StderrPipe()
	must(t, err)
	must(t, cmd.Start())
	return worker{cmd, bufio.NewScanner(stderr)}
}

// token waits until the worker works.
func (w worker) token(t *testing.T) int64 {
	for w.logs.Scan() {
		t.Log(w.logs.Text())
		if _, text, ok := strings.Cut(w.logs.Text(), "sending mails token="); ok {
			token, err := fence.ParseToken(text)
			must(t, err)
			return token
		}
	}
	t.Fatalf("the worker has ended without working: %v", w.Wait())
	return 0
}

func (w worker) stop(t *testing.T) {
	must(t, w.Process.Signal(syscall.SIGTERM))
	must(t, w.Wait())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestSecondWorkerWaitsAndTakesOver(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	member, err := embed.Start(ctx, embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0"})
	must(t, err)
	defer member.Close()

	first := startWorker(ctx, t, member.ClientAddr())
	before := first.token(t)
	second := startWorker(ctx, t, member.ClientAddr())
	for waiting := false; !waiting; <-time.After(10 * time.Millisecond) {
		lock, err := member.Client().GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "outbox"})
		must(t, err)
		waiting = lock.WaiterCount == 1
	}
	first.stop(t)
	if after := second.token(t); after <= before {
		t.Errorf("token %d after %d", after, before)
	}
	second.stop(t)
}

func TestWorkerWithTLS(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	ca := certtest.NewCA(t, "test CA")
	member, err := embed.Start(ctx, embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0", ClientTLS: ca.Mutual(t, "n1"),
	})
	must(t, err)
	defer member.Close()

	files := ca.Files(t, certtest.Leaf{Name: "worker", ClientOnly: true})
	w := startWorker(ctx, t, member.ClientAddr(), "-cert", files.Cert, "-key", files.Key, "-ca", files.CA)
	w.token(t)
	w.stop(t)
}
