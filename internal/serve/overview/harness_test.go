package overview_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/testcluster"
)

// scene is a cluster of three in virtual time, seen from a follower.
type scene struct {
	*testing.T
	*testcluster.Cluster
	leader, viewer, third int
}

func inScene(t *testing.T, play func(s scene)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		for i := range 3 {
			<-cluster.Node(i).Ready()
		}
		leader := cluster.Leader()
		play(scene{t, cluster, leader, (leader + 1) % 3, (leader + 2) % 3})
	})
}

func (s scene) hold(lock, holder string, ttl time.Duration, waiters int) {
	s.Helper()
	locks := s.Node(s.leader).Client()
	if _, err := locks.Acquire(s.Context(), &client.AcquireRequest{LockID: lock, ClientID: holder, TTL: ttl}); err != nil {
		s.Fatal(err)
	}
	for i := range waiters {
		if _, err := locks.EnqueueWaiter(s.Context(), &client.EnqueueWaiterRequest{LockID: lock, ClientID: fmt.Sprint("w", i), Timeout: time.Hour}); err != nil {
			s.Fatal(err)
		}
	}
}

func (s scene) read(search string) overview.View {
	return overview.Read(s.Context(), s.Node(s.viewer).Client(), search)
}

func name(member int) string { return fmt.Sprint("n", member+1) }

func finds(v overview.View, text string) bool {
	return strings.Contains(fmt.Sprint(v.Findings), text)
}

// took follows the cluster, changes it after a view, and returns how long it takes until a view shows it.
func (s scene) took(change func(), shows func(overview.View) bool) time.Duration {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	begun := time.Now().Add(1250 * time.Millisecond) // between two refreshes
	time.AfterFunc(time.Until(begun), change)
	for view := range overview.Follow(ctx, s.Node(s.viewer).Client(), "") {
		if shows(view) {
			return time.Since(begun)
		}
	}
	s.Fatal("no view shows the change")
	return 0
}
