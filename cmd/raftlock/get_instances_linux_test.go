package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/embed"
)

// copyOf returns a database with the record of db, which nobody renews.
func copyOf(t *testing.T, db arbiter.Store) database {
	record, _, err := db.Load(t.Context())
	noError(t, err)
	copied := database{new(arbitertest.Memory)}
	_, none, err := copied.Load(t.Context())
	noError(t, err)
	noError(t, copied.Swap(t.Context(), none, record))
	return copied
}

func TestGetAndLsTellWhatHasBecomeOfInstances(t *testing.T) {
	db := database{new(arbitertest.Memory)}
	all := startWithArbiter(t, db, embed.Config{Name: "stays"}, embed.Config{Name: "goes", LeaveTimeout: 10 * time.Second})
	for _, m := range all {
		for lock, opts := range map[string][]client.HoldOption{m.Name(): nil, "shared": {client.Shared()}} {
			_, err := client.Hold(context.Background(), m.Client(), lock, append(opts, client.WithTTL(10*time.Minute))...)
			noError(t, err)
		}
	}
	if out := wantRun(t, 0, "instance", "get", "goes", "--local", "stays"); strings.Contains(out, "gone") {
		t.Errorf("a running instance counts as gone:\n%s", out)
	}
	_ = all[1].Close() // it may take too long on a busy machine
	eventually(t, "get says that the instance is gone", func() bool {
		return strings.Contains(wantRun(t, 0, "goes", "get", "goes", "--local", "stays"), "goes is gone")
	})
	wantRun(t, 0, `"instance_gone": true`, "get", "goes", "--json", "--local", "stays")
	if out := wantRun(t, 0, "@goes (gone)", "get", "shared", "--local", "stays"); strings.Contains(out, "@stays (gone)") {
		t.Errorf("both shares count as gone:\n%s", out)
	}

	waiting, err := embed.Open(embed.Config{Name: "waits", Arbiter: copyOf(t, db), ListenPeer: "127.0.0.1:0", LeaveTimeout: time.Millisecond})
	noError(t, err)
	defer waiting.Close()
	eventually(t, "the instance counts down", func() bool {
		health, _ := waiting.Client().Health(t.Context(), &client.HealthRequest{})
		return health != nil && strings.Contains(health.Message, "takes over in")
	})
	for _, command := range [][]string{{"get", "stays"}, {"ls"}} {
		if out := wantRun(t, exit.NoCluster, "takes over in", append(command, "--local", "waits", "--timeout", "1s")...); strings.Contains(out, "--endpoints") {
			t.Errorf("%v says: %s", command, out)
		}
	}
}
