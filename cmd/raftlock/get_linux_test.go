package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// An operator needs get to see who blocks the listings.
func TestLongGetNeedsNoListing(t *testing.T) {
	testsize.LongOnly(t)
	parallelUnlessRaced(t)
	f := newFleet(t, 1, nil)
	blockListings(t, f)
	s := &session{t: t, endpoints: f.endpoints()}
	if code, out := s.run("get", "large"); code != exit.Done || !strings.Contains(out, "0 and 49 more") || !strings.Contains(s.said.String(), "cannot be listed") {
		t.Error(s.said.String())
	}
	if code, _ := s.run("get", "large", "--waiters"); code != exit.Failed {
		t.Errorf("an empty queue would be a lie: %s", s.said.String())
	}
}

// What ls, get and release say about a lock with several holders.
func TestLookingAtShares(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	locks := f.client()
	var tokens []string
	for i, owner := range []string{"web-1", "web-2", "web-3", "web-4"} {
		share := client.AcquireRequest{LockID: "encoder", ClientID: owner, Weight: int32(1 + i/3), Limit: 5, Metadata: map[string]string{"job": fmt.Sprint(i)}}
		tokens = append(tokens, fmt.Sprint(takeShare(t, locks, share).Version))
	}
	waited := make(chan error, 1)
	go func() {
		_, err := locks.Acquire(t.Context(), &client.AcquireRequest{
			LockID: "encoder", ClientID: "web-5", RequestID: "r", Weight: 3, Limit: 5, TTL: time.Hour, Wait: true, WaitTimeout: time.Hour,
		})
		waited <- err
	}()
	eventually(t, "web-5 waits", func() bool {
		info, err := locks.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "encoder"})
		return err == nil && info.WaiterCount == 1
	})
	s := &session{t: t, endpoints: f.endpoints()}
	s.run("ls")
	s.run("ls", "--owner", "web-3")
	s.run("get", "encoder", "--waiters")
	s.run("release", "encoder", "--force", "--token", "1")
	s.run("release", "encoder", "--force", "--token", tokens[1])
	s.run("release", "encoder", "--client-id", "web-3", "--token", tokens[2])
	s.run("get", "encoder", "--waiters", "--json")
	s.run("release", "encoder", "--force")
	if err := <-waited; err != nil {
		t.Error(err)
	}
	code, _ := s.run("get", "encoder")
	said, history, _ := strings.Cut(calm(s.said.String()), "\nContention since") // timing decides whose hold was the longest
	golden(t, "shares.txt", said)
	if code != 0 || !strings.Contains(history, "\nencoder  1  ") || strings.Count(history, "forced release") != 3 {
		t.Errorf("exit code %d; want one wait and three forced releases in: %s", code, history)
	}
}
