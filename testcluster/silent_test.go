package testcluster_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// A machine hangs or loses its power: its connections stand, and nothing comes over
// them. Who waits there over the network claims the place at another member. So does
// who waits at a member that is cut off from the others.
func TestWaiterOfASilentMember(t *testing.T) {
	for name, test := range map[string]struct {
		leads, stream bool
		fail          func(*testcluster.Cluster, int)
	}{
		"leader hangs":        {true, false, (*testcluster.Cluster).Pause},
		"follower hangs":      {false, false, (*testcluster.Cluster).Pause},
		"leader is cut off":   {true, false, (*testcluster.Cluster).Isolate},
		"follower is cut off": {false, false, (*testcluster.Cluster).Isolate},

		"on the stream, leader hangs":      {true, true, (*testcluster.Cluster).Pause},
		"on the stream, leader is cut off": {true, true, (*testcluster.Cluster).Isolate},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				silent := c.Leader()
				far := remote(t, c, nil, 0, 1, 2)
				if !test.leads {
					silent = follower(c)
					far = remote(t, c, nil, silent) // and hears of the leader while it waits
				}
				near := c.ClientOn((silent + 1) % 3)
				lock := hold(t, near, "a", "holder")
				if test.leads {
					look(t, far, "a") // now it knows who leads
					synctest.Wait()
				}
				if test.stream {
					streaming(t, far)
				}
				first := waiting(t.Context(), far, client.AcquireRequest{LockID: "a", ClientID: "first", RequestID: "r", TTL: time.Minute})
				time.Sleep(1500 * time.Millisecond)
				test.fail(c, silent)
				time.Sleep(5 * time.Second) // after 10 s the server of a simulated member ends its connections
				give(t, near, lock)
				free := time.Now()
				got := <-first
				if got.err != nil {
					t.Fatal(got.err)
				}
				if idle := got.at.Sub(free); idle > time.Second {
					t.Errorf("the lock was free for %v while somebody waited for it", idle)
				}
			}, testcluster.WithGRPC())
		})
	}
}

// A call on the stream of a leader that hangs leaves it after half of its time, as a unary
// call does. The calls after it do not go there first.
func TestRenewalOnTheStreamOfASilentMember(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		far := streaming(t, remote(t, c, nil, 0, 1, 2))
		lock := hold(t, far, "a", "holder")
		c.Pause(c.Leader())
		for _, want := range []time.Duration{2 * time.Second, 0} {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			begun := time.Now()
			_, err := far.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "holder", Version: lock.Version, NewTTL: longTTL})
			cancel()
			if err != nil {
				t.Fatal(err)
			}
			within(t, "the time of the renewal", time.Since(begun), want, want+late)
		}
	}, testcluster.WithGRPC())
}

// A call without a deadline leaves a leader that hangs as soon as a wait would. Its first
// attempt arrives when that member runs again. It ends no grant, and leaves none behind.
func TestTryAtASilentMember(t *testing.T) {
	for name, test := range map[string]struct {
		mode  client.StreamMode
		owner string // in the end
	}{
		"kept":                    {client.StreamOff, "me"},
		"released":                {client.StreamOff, ""},
		"on the stream, kept":     {client.StreamOn, "me"},
		"on the stream, released": {client.StreamOn, ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				far := streaming(t, remoteBy(t, c, test.mode, nil, 0, 1, 2))
				silent, begun := c.Leader(), time.Now()
				c.Pause(silent)
				lock := take(t, far, &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", TTL: longTTL})
				within(t, "the time of the call", time.Since(begun), 0, 2*time.Second+late)
				if test.owner == "" {
					give(t, far, lock)
				}
				c.Resume(silent)
				time.Sleep(3 * time.Second)
				if got := look(t, far, "a").OwnerID; got != test.owner {
					t.Errorf("the lock is held by %q, want %q", got, test.owner)
				}
			}, testcluster.WithGRPC())
		})
	}
}

// A release names the token of a share, and a client that does not hold it. It leaves a
// silent member. The refusal of its repeat must not count as a success: the share stands.
func TestRepeatedReleaseOfAnotherClientsShare(t *testing.T) {
	for _, asks := range []string{"first", "stranger"} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			far := streaming(t, remote(t, c, nil, 0, 1, 2))
			take(t, far, reader("first"))
			second := take(t, far, reader("second"))
			c.Pause(c.Leader())
			_, err := far.Release(t.Context(), &client.ReleaseRequest{LockID: "l", ClientID: asks, Version: second.Version})
			wantError(t, err, client.ErrNotLockOwner, pb.ErrorCode_NOT_LOCK_OWNER)
			wantHolders(t, far, "first", "second")
		}, testcluster.WithGRPC())
	}
}
