package blackbox_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// What programs use in their tests in the place of this package's types.

// mockHandle is a handle that holds nothing, and is content with everything.
type mockHandle struct {
	client.LockHandle
	renewals int
	stop     func()
}

func (h *mockHandle) IsHeld() bool       { return false }
func (h *mockHandle) Lock() *client.Lock { return nil }

func (h *mockHandle) Renew(context.Context, time.Duration) error {
	if h.renewals++; h.renewals > 1000 {
		h.stop() // or the test would never end
	}
	return nil
}

func TestAutoRenewerOfAHandleThatHoldsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		h := &mockHandle{stop: cancel}
		r := newRenewer(t, h, 10*time.Second, 30*time.Second)
		r.Start(ctx)
		time.Sleep(time.Minute + time.Second)
		equal(t, "Stop", r.Stop(t.Context()), nil)
		equal(t, "the number of renewals in a minute", h.renewals, 6)
	})
}

// A release that did not release is an error, whatever the client returns beside it.
func TestReleaseThatReleasesNothing(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := acquired(t, m, "a", time.Minute)
		m.onRelease(func(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
			return &client.ReleaseResult{}, nil
		})
		if err := h.Release(t.Context()); err == nil {
			t.Error("the release ends without an error")
		}
		m.onRelease(nil)
		if err := h.Release(t.Context()); err != nil {
			t.Errorf("the next release: %v", err)
		}
		isFree(t, m, "a")
	})
}

// Close takes 5 s at most, whatever its caller allows.
func TestCloseOfAHandleIsBounded(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := acquired(t, m, "a", time.Minute)
		m.cut()
		begun := time.Now()
		if err := h.Close(context.Background()); !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("Close: %v", err)
		}
		equal(t, "the time that it took", time.Since(begun), 5*time.Second)
		m.mend()
		if err := h.Close(context.Background()); err != nil {
			t.Errorf("Close again: %v", err)
		}
	})
}

// The margin takes all of a TTL of 5 ms. The renewer must still pause between renewals.
func TestAutoRenewerWithATinyTTLKeepsItsInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		h := &mockHandle{stop: cancel}
		r := newRenewer(t, h, time.Millisecond, 5*time.Millisecond)
		r.Start(ctx)
		time.Sleep(10*time.Millisecond + time.Microsecond)
		equal(t, "Stop", r.Stop(t.Context()), nil)
		equal(t, "the number of renewals in 10 ms", h.renewals, 10)
	})
}
