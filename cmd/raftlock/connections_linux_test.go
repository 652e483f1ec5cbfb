package main

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/embed"
)

// The second client gets the last connection that its identity may have. It takes a lock over
// that one. Its renewals and its release need another.
func TestLastConnectionGrantsNoLockThatCannotBeReleased(t *testing.T) {
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "billing", Lock: []string{"*"}, Limits: access.Limits{Connections: 3}}, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	f := &fleet{t: t, members: []*embed.Member{m}}
	p := f.raftlock("lock", "a", "--and", "a2", "--", "sh", "-c", ": >held; exec sleep 60") // --and renews at once
	p.Dir = t.TempDir()
	p.start()
	eventually(t, "the command runs", func() bool { return exists(filepath.Join(p.Dir, "held")) })
	q := f.raftlock("lock", "b", "--ttl", "1h", "--", "true")
	if code := q.run(); f.owner("b") != "" {
		t.Errorf("the lock is left behind; exit code %d: %s", code, &q.err)
	}
}
