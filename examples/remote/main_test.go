package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var clusterSecret = secret.New()

// startInstance shortens the wait of the first start, and listens at a new address.
func startInstance(t *testing.T, db *arbitertest.Memory) *embed.Member {
	member, err := embed.Start(t.Context(), embed.Config{
		Arbiter: db, Secret: clusterSecret, ArbiterGrace: 10 * time.Second,
		ListenPeer: "127.0.0.1:0", DataDir: t.TempDir(),
	})
	must(t, err)
	t.Cleanup(func() { _ = member.Close() }) // it may take too long on a busy machine
	return member
}

// issueCertificate does what raftlock cert does.
func issueCertificate(t *testing.T) client.TLSFiles {
	keys, err := secret.Parse(clusterSecret)
	must(t, err)
	issued, err := keys.Client("reports", time.Now().Add(90*24*time.Hour))
	must(t, err)
	write := func(content []byte) string {
		file := filepath.Join(t.TempDir(), "pem")
		must(t, os.WriteFile(file, content, 0o600))
		return file
	}
	return client.TLSFiles{Cert: write(issued.Cert), Key: write(issued.Key), CA: write(issued.CA)}
}

func TestProgramSurvivesARolloutAndATakeover(t *testing.T) {
	if testing.Short() {
		t.Skip("it waits for a takeover in real time")
	}
	db := new(arbitertest.Memory)
	var listed atomic.Pointer[embed.Member] // stands for DNS
	listed.Store(startInstance(t, db))
	cfg := config()
	cfg.TLSFiles, cfg.NoLookup, cfg.Logger = issueCertificate(t), true, slog.New(slog.DiscardHandler)
	cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		if addr == cfg.Endpoints[0] {
			addr = listed.Load().ClientAddr()
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	})}

	ctx, stop := context.WithTimeout(t.Context(), 3*time.Minute)
	defer stop()
	locks, err := client.Dial(cfg)
	must(t, err)
	defer locks.Close()
	held, err := locks.Acquire(ctx, &client.AcquireRequest{LockID: "kept", ClientID: "reports", TTL: time.Hour})
	must(t, err)

	// A rollout keeps the lock.
	_ = listed.Swap(startInstance(t, db)).Close() // it may take too long on a busy machine
	_, err = locks.Release(ctx, &client.ReleaseRequest{LockID: "kept", ClientID: "reports", Version: held.Lock.Version})
	must(t, err)

	// After all instances have stopped, a new one takes over. The client and its certificate go on.
	_ = listed.Load().Close()
	listed.Store(startInstance(t, db))
	wantHigherToken := func(_ context.Context, token int64) error {
		if token <= held.Lock.Version {
			t.Errorf("the token %d follows %d", token, held.Lock.Version)
		}
		return errDone
	}
	for _, err := range []error{client.Do(ctx, locks, "kept", wantHigherToken), run(ctx, cfg, wantHigherToken)} {
		if !errors.Is(err, errDone) {
			t.Error(err)
		}
	}
}

var errDone = client.Permanent(errors.New("the work has run"))
