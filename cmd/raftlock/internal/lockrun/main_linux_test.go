package lockrun

import (
	"context"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/poll"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// patience is how long a test waits for what must come about.
const patience = 60 * time.Second

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := poll.Until(ctx, holds); err != nil {
		t.Fatalf("not within %v: %s", patience, what)
	}
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// newMember opens a cluster of one member, which also serves clients over TCP.
func newMember(t *testing.T) *embed.Member {
	t.Helper()
	m, err := embed.Open(embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0"})
	noError(t, err)
	t.Cleanup(func() { noError(t, m.Close()) })
	select {
	case <-m.Ready():
	case <-time.After(patience):
		t.Fatal("the member does not come up")
	}
	return m
}

// occupy gives a lock to another client.
func occupy(t *testing.T, m *embed.Member, lock string) {
	t.Helper()
	_, err := m.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "other", TTL: time.Hour})
	noError(t, err)
}

func lockInfo(t *testing.T, m *embed.Member, lock string) *client.LockInfo {
	t.Helper()
	info, err := m.Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: lock})
	noError(t, err)
	return info
}

func TestMain(m *testing.M) {
	walstore.UseSegmentSize(testsize.Segment())
	goleak.VerifyTestMain(m)
}
