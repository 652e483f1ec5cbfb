package blackbox_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

// slowStore grants each lock at once. Its renewals take a time, and hang during an outage.
type slowStore struct {
	client.RaftLockClient
	mu      sync.Mutex
	write   time.Duration
	upAt    time.Time
	renewed map[string]bool // the locks for which a renewal was sent since the outage began
}

func grantFor(lock, owner string, ttl time.Duration) *client.Lock {
	return &client.Lock{LockID: lock, OwnerID: owner, Version: 1, AcquiredAt: time.Now(), ExpiresAt: time.Now().Add(ttl)}
}

func (s *slowStore) Acquire(_ context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return &client.AcquireResult{Acquired: true, Lock: grantFor(req.LockID, req.ClientID, req.TTL)}, nil
}

func (s *slowStore) Release(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return &client.ReleaseResult{Released: true}, nil
}

func (s *slowStore) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	s.mu.Lock()
	s.renewed[req.LockID] = true
	takes := max(0, time.Until(s.upAt)) + s.write
	s.mu.Unlock()
	select {
	case <-time.After(takes):
		return &client.RenewResult{Renewed: true, Lock: grantFor(req.LockID, req.ClientID, req.NewTTL)}, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: the disk hangs: %w", client.ErrTimeout, ctx.Err())
	}
}

func (s *slowStore) fail(lasts, write time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upAt, s.write, s.renewed = time.Now().Add(lasts), write, map[string]bool{}
}

func (s *slowStore) locksTried() int {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.renewed)
}

// withLargeSet runs a test just before the renewals of five full windows are due.
func withLargeSet(t *testing.T, test func(*testing.T, *slowStore, *client.Held)) {
	synctest.Test(t, func(t *testing.T) {
		store, names := &slowStore{renewed: map[string]bool{}}, make([]string, 5*1024)
		for i := range names {
			names[i] = fmt.Sprint(i)
		}
		held, err := client.Hold(t.Context(), store, names[0], client.And(names...), client.WithTTL(30*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = held.Release(t.Context()) }()
		time.Sleep(9 * time.Second)
		test(t, store, held)
	})
}

func TestRenewalsOfALargeSetAreBoundedAndLoseNoLock(t *testing.T) {
	withLargeSet(t, func(t *testing.T, store *slowStore, held *client.Held) {
		const outage = 17 * time.Second // it leaves time for three writes, but not for five
		store.fail(outage, time.Second)
		time.Sleep(outage)
		equal(t, "the locks that have tried to renew", store.locksTried(), 1024)
		time.Sleep(5 * time.Second)
		equal(t, "the loss", held.Err(), nil)

		store.fail(time.Hour, 0)
		time.Sleep(12 * time.Second)
		equal(t, "the locks that have tried in the next outage", store.locksTried(), 1024)
	})
}

func TestLargeSetEndsInTimeAndSaysWhy(t *testing.T) {
	withLargeSet(t, func(t *testing.T, store *slowStore, held *client.Held) {
		store.fail(time.Hour, 0)
		begun := time.Now()
		<-held.Context().Done()
		if took := time.Since(begun); took >= 21*time.Second {
			t.Errorf("the work was cancelled after %v", took)
		}
		if cause := context.Cause(held.Context()); !strings.Contains(cause.Error(), "the disk hangs") {
			t.Errorf("the cause is %q", cause)
		}
	})
}
