package embed_test

import (
	"context"
	"testing"

	"github.com/raftlock/raftlock/client"
)

// The policy changes while no call of Watch is at the member.
func TestWatchLearnsOfAPolicyChangeBetweenItsCalls(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"look": ["a", "c*"]}}`)
	acquire(t, g.members["n1"], "a", "web")
	acquire(t, g.members["n1"], "b", "web")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	held := map[string]bool{}
	for lock, err := range client.Watch(ctx, g.dial("ada", "n1"), "*") {
		if err != nil {
			t.Fatal(err)
		}
		switch lock.LockID {
		case "a":
			if len(held) == 0 { // the member notes changes only after a call has asked for them
				acquire(t, g.members["n1"], "c1", "web")
			}
		case "c1":
			g.setPolicy(`{"ada": {"look": ["b", "c*"]}}`)
			acquire(t, g.members["n1"], "c2", "web") // so that the next call need not wait
		}
		if held[lock.LockID] = lock.OwnerID != ""; !held["a"] && held["b"] && held["c2"] {
			return
		}
	}
	t.Errorf("Watch shows %v, want b as held, and a as free", held)
}

// No lock changes after the policy. So Watch learns of it only when its next wait is over.
func TestWatchLearnsOfAPolicyChangeOnAQuietCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes a whole wait of Watch")
	}
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"look": ["a", "c"]}}`)
	acquire(t, g.members["n1"], "a", "web")
	acquire(t, g.members["n1"], "b", "web")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for lock, err := range client.Watch(ctx, g.dial("ada", "n1"), "*") {
		if err != nil {
			t.Fatal(err)
		}
		switch lock.LockID {
		case "a":
			acquire(t, g.members["n1"], "c", "web")
		case "c":
			g.setPolicy(`{"ada": {"look": ["a", "b", "c"]}}`)
		case "b":
			return
		}
	}
	t.Error("Watch does not show b")
}
