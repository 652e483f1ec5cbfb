package nodebackend

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/backend"
)

// withLocks returns a member with the locks a000 to a599.
func withLocks(t *testing.T) *Member {
	m := startAlone(t, 100)
	for i := range 600 {
		if _, err := m.NewClient().Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprintf("a%03d", i), ClientID: "me"}); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func TestOnlySmallListingsNeedNoPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := withLocks(t)
		for _, c := range []struct {
			pattern string
			locks   int
			full    error
		}{
			{"a001", 1, nil}, {"a01?", 10, nil}, {"a01*", 10, nil},
			{"a1*", 100, client.ErrRateLimit}, {"a?99", 6, client.ErrRateLimit}, {"*599", 1, client.ErrRateLimit},
		} {
			req := &client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: c.pattern}}
			if res, err := m.NewClient().GetLocks(t.Context(), req); err != nil || len(res.Locks) != c.locks || int(res.TotalMatching) != c.locks {
				t.Errorf("%s: %d locks, error %v", c.pattern, len(res.Locks), err)
			}
			for range maxListings {
				m.listings <- struct{}{}
			}
			if _, err := m.NewClient().GetLocks(t.Context(), req); !errors.Is(err, c.full) {
				t.Errorf("%s, without a free place: %v", c.pattern, err)
			}
			for range maxListings {
				<-m.listings
			}
		}
	})
}

func TestUncountedPageEndsItsScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		visited := 0
		by := backend.Caller{View: backend.View{Lock: func(string) bool { visited++; return true }}}
		res, err := BackendOf(withLocks(t).NewClient()).GetLocks(t.Context(), by, &client.GetLocksRequest{StartAfter: "a300", Limit: 10, Uncounted: true})
		if err != nil || len(res.Locks) != 10 || !res.HasMore || visited > 12 {
			t.Errorf("%d locks after %d visits, error %v", len(res.Locks), visited, err)
		}
	})
}
