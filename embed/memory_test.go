package embed_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestAtALimitTheNewestCallsAreRefused(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	for words, limits := range map[string]raftlock.Limits{
		"the limit is 512 waiters (Limits.Waiters":     {},
		"memory limit of 16 MiB (a quarter of Memory":  {Waiters: 10_000},
		"100 waiters for one lock (Limits.LockWaiters": {LockWaiters: 100},
	} {
		t.Run(words, func(t *testing.T) {
			m := openMember(t, embed.Config{
				Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0", Memory: 64 << 20, Limits: limits,
			})
			awaitReady(t, "n1", m)
			refusesTheNewest(t, m, words)
		})
	}
}

func refusesTheNewest(t *testing.T, m *embed.Member, words string) {
	const groups, groupSize = 24, 50 // their calls would take more than the whole budget
	c, err := client.Dial(client.Config{Endpoints: []string{m.ClientAddr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	held, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "hot", ClientID: "holder", TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	var callers sync.WaitGroup
	defer callers.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	refusals := make(chan error, groups*groupSize)
	for group := range groups {
		for i := range groupSize {
			callers.Go(func() {
				refusals <- errorOf(c.Acquire(ctx, &client.AcquireRequest{
					LockID: "hot", ClientID: fmt.Sprintf("%02d", group), RequestID: fmt.Sprint(i), Wait: true, WaitTimeout: time.Hour,
				}))
			})
		}
		eventually(t, "each call waits or is refused", func() bool { return m.Metrics(ctx).Locks.Waiters+len(refusals) == (group+1)*groupSize })
	}
	if len(refusals) == 0 {
		t.Fatal("no call was refused")
	}
	for range len(refusals) {
		if err := <-refusals; !errors.Is(err, client.ErrRateLimit) && !errors.Is(err, client.ErrWaitQueueFull) || !strings.Contains(err.Error(), words) {
			t.Fatalf("refused with %v", err)
		}
	}
	if _, err := c.Renew(ctx, &client.RenewRequest{LockID: "hot", ClientID: "holder", Version: held.Lock.Version, NewTTL: time.Hour}); err != nil {
		t.Errorf("the holder cannot renew: %v", err)
	}
	info, err := c.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "hot", IncludeWaiters: true})
	if err != nil {
		t.Fatal(err)
	}
	for i, w := range info.WaitersInfo[1:] {
		if before := info.WaitersInfo[i]; w.ClientID < before.ClientID {
			t.Fatalf("group %s stands behind group %s", w.ClientID, before.ClientID)
		}
	}
}
