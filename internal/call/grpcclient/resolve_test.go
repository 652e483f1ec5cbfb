package grpcclient_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/retry"
)

// afterAMove returns a client that knows n1 and a dead address for a name.
// The name now has n1 and n3, but the client has not looked it up again.
func afterAMove(t *testing.T, f *fleet, edit func(*Config)) *remote {
	t.Helper()
	var moved atomic.Bool
	lookUp := func(context.Context, string) ([]string, error) {
		if moved.Load() {
			return []string{"10.0.0.1", "10.0.0.3"}, nil
		}
		return []string{"10.0.0.1", "10.0.0.2"}, nil
	}
	c := f.resolving(lookUp, edit, "locks.example:7001")
	if _, err := c.Health(t.Context(), &HealthRequest{}); err != nil {
		t.Fatal(err)
	}
	moved.Store(true)
	time.Sleep(lookupInterval)
	return c
}

func TestWaitLeavesASilentMemberForOneThatHasMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, waits)
		moved, stop := f.member(n3, waits), make(chan struct{})
		c := afterAMove(t, f, silencing(f, stop, n1))
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(steady + time.Millisecond)
		close(stop)
		time.Sleep(5 * time.Second)
		if len(moved.acquires()) != 1 {
			t.Error("the wait stays at the silent member")
		}
	})
}

// The client knows the leader twice: by an address of the name, and by the name that it advertises.
// Both look connected when it falls silent.
func TestWaitLeavesASilentLeaderForAMemberThatHasMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const advertised = "n1.locks.example:7001"
		f := newFleet(t)
		leader := f.member(n1, waits)
		leader.leader, f.at[advertised] = advertised, leader
		moved, stop := f.member(n3, waits), make(chan struct{})
		c := afterAMove(t, f, silencing(f, stop, n1, advertised))
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(steady + time.Millisecond)
		close(stop)
		time.Sleep(5 * time.Second)
		if len(moved.acquires()) != 1 {
			t.Error("the wait stays at the silent leader")
		}
	})
}

func TestInterruptedWaitClaimsItsPlaceAtAMemberThatHasMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		first, moved := f.member(n1, waits), f.member(n3, waits)
		c := afterAMove(t, f, nil)
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(pingInterval / 2) // before the first ping, which would look the name up, too
		first.stop()
		synctest.Wait() // the next attempt may end before its ping begins, so do not count on that
		moved.mu.Lock()
		if len(moved.conns) == 0 {
			t.Error("the client does not connect to the new address during its pause")
		}
		moved.mu.Unlock()
		time.Sleep(retry.PlaceKept - time.Millisecond)
		if len(moved.acquires()) != 1 {
			t.Error("the wait has lost its place")
		}
	})
}

// The old address answers no dial. So a short call ends before it can make an attempt.
func TestCallThatFindsNoConnectionLooksNamesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		first := f.member(n1, nil)
		f.member(n3, nil)
		var gone atomic.Bool
		c := afterAMove(t, f, f.unreachable(n1, &gone))
		renew := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			defer synctest.Wait()
			_, err := c.Renew(ctx, &RenewRequest{LockID: "l", ClientID: "me", Version: 7, NewTTL: time.Second})
			return err
		}
		gone.Store(true)
		first.stop()
		synctest.Wait()
		_ = renew() // it fails, and starts a look-up
		if err := renew(); err != nil {
			t.Errorf("the new address was not found: %v", err)
		}
	})
}

// A wait looks the name up, because one of its addresses is down. The answer has only the other.
// A new connection by name would need the name server, which may be slow or down by then.
func TestNameThatLosesAnAddressKeepsItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, waits)
		var shrunk atomic.Bool
		lookUp := func(context.Context, string) ([]string, error) {
			if shrunk.Load() {
				return []string{"10.0.0.1"}, nil
			}
			return []string{"10.0.0.1", "10.0.0.2"}, nil
		}
		c := f.resolving(lookUp, nil, "locks.example:7001") // the fleet dials no names
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		synctest.Wait()
		shrunk.Store(true)
		time.Sleep(2 * lookupInterval)
		if _, err := c.Renew(t.Context(), &RenewRequest{LockID: "l", ClientID: "me", Version: 7, NewTTL: time.Second}); err != nil {
			t.Errorf("the connection that worked is gone: %v", err)
		}
	})
}

// The old addresses all look connected, so only the silence can start a look-up.
func TestWaitLeavesTwoSilentMembersForOneThatHasMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, waits)
		f.member(n2, waits)
		moved, stop := f.member(n3, waits), make(chan struct{})
		c := afterAMove(t, f, silencing(f, stop, n1, n2))
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(steady + time.Millisecond)
		close(stop)
		time.Sleep(5 * time.Second)
		if len(moved.acquires()) != 1 {
			t.Error("the wait stays at a silent member")
		}
	})
}
