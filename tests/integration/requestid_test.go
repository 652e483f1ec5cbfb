package integration_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// Two calls with one RequestID run at once through one client. The cancel of one
// takes neither the wait nor the grant from the other.
func TestTwoCallsWithOneRequestID(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		clients := map[string]client.Client{"given": cl}
		if !isRemote(cl) {
			clients["member"] = c.Node(follower(c)).Client() // here the member withdraws
		}
		for name, cl := range clients {
			cancelOneOfTwoWaits(t, cl, name+" wait")
			cancelOneOfTwoGrants(t, c, cl, name+" grant")
			cancelBothWaits(t, cl, name+" both")
			cancelAfterAGrant(t, c, cl, name+" later")
		}
	})
}

func twinRequest(lock string) client.AcquireRequest {
	return client.AcquireRequest{LockID: lock, ClientID: "me", RequestID: "r", TTL: longTTL}
}

func cancelOneOfTwoWaits(t *testing.T, cl client.Client, lock string) {
	t.Helper()
	held := hold(t, cl, lock, "other")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	first, second := waiting(ctx, cl, twinRequest(lock)), waiting(t.Context(), cl, twinRequest(lock))
	time.Sleep(100 * time.Millisecond)
	cancel()
	ended(t, first, time.Second)
	time.Sleep(100 * time.Millisecond)
	if _, err := cl.Release(t.Context(), releaseOf(held)); err != nil {
		t.Fatal(err)
	}
	if o := ended(t, second, time.Second); o.Err != nil {
		t.Errorf("%s: the call that was not cancelled: %v", lock, o.Err)
	}
}

// Both calls are on their way to the disk when one is cancelled.
func cancelOneOfTwoGrants(t *testing.T, c *testcluster.Cluster, cl client.Client, lock string) {
	t.Helper()
	for i := range 3 {
		c.DelayDisk(i, 20*time.Millisecond, 0)
		defer c.MendDisk(i)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	second, first := waiting(t.Context(), cl, twinRequest(lock)), waiting(ctx, cl, twinRequest(lock))
	cancel()
	ended(t, first, time.Second)
	if o := ended(t, second, time.Second); o.Err != nil {
		t.Fatalf("%s: the call that was not cancelled: %v", lock, o.Err)
	}
	time.Sleep(200 * time.Millisecond)
	if owner := look(t, cl, lock).OwnerID; owner != "me" {
		t.Errorf("%s is held by %q after it was granted", lock, owner)
	}
}

func cancelBothWaits(t *testing.T, cl client.Client, lock string) {
	t.Helper()
	hold(t, cl, lock, "other")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	first, second := waiting(ctx, cl, twinRequest(lock)), waiting(ctx, cl, twinRequest(lock))
	time.Sleep(100 * time.Millisecond)
	cancel()
	ended(t, first, time.Second)
	ended(t, second, time.Second)
	time.Sleep(100 * time.Millisecond)
	if queue := queueOf(t, cl, lock); len(queue) > 0 {
		t.Errorf("%s: %v still waits", lock, queue)
	}
}

// A cancelled call leaves the grant to an earlier call that still holds it. A cancelled
// repeat says that the earlier answer was dropped, so it frees the grant.
func cancelAfterAGrant(t *testing.T, c *testcluster.Cluster, cl client.Client, lock string) {
	t.Helper()
	for i := range 3 {
		c.DelayDisk(i, 20*time.Millisecond, 0)
		defer c.MendDisk(i)
	}
	for _, row := range []struct {
		name     string
		attempt  int32
		released bool
		owner    string
	}{
		{name: "second call", owner: "me"},
		{name: "repeat", attempt: 2},
		{name: "call after the release", released: true},
	} {
		req := twinRequest(lock + " " + row.name)
		first, err := cl.Acquire(t.Context(), &req)
		if err == nil && row.released {
			_, err = cl.Release(t.Context(), releaseOf(first.Lock))
		}
		if err != nil {
			t.Fatal(err)
		}
		req.Attempt = row.attempt
		ctx, cancel := context.WithCancel(t.Context())
		second := waiting(ctx, cl, req)
		time.Sleep(10 * time.Millisecond) // it is on its way to the disk
		cancel()
		ended(t, second, time.Second)
		time.Sleep(200 * time.Millisecond)
		if owner := look(t, cl, req.LockID).OwnerID; owner != row.owner {
			t.Errorf("%s: the owner is %q, want %q", req.LockID, owner, row.owner)
		}
	}
}

// A client cannot know what another was told. So the table spares a grant that another has asked for.
func TestOneRequestIDThroughTwoClients(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		other := c.Node((follower(c) + 1) % 3).Client()
		for i := range 3 {
			c.DelayDisk(i, 20*time.Millisecond, 0)
		}
		for name, pair := range map[string][2]client.Client{"given": {cl, other}, "other": {other, cl}} {
			leaves, stays := pair[0], pair[1]
			for _, lock := range []string{name + " first", name + " second", name + " alone"} {
				var kept <-chan outcome
				if lock == name+" second" {
					kept = waiting(t.Context(), stays, twinRequest(lock))
					time.Sleep(100 * time.Millisecond)
				}
				ctx, cancel := context.WithCancel(t.Context())
				left := waiting(ctx, leaves, twinRequest(lock))
				time.Sleep(5 * time.Millisecond) // it is on its way to the disk
				if lock == name+" first" {
					kept = waiting(t.Context(), stays, twinRequest(lock))
					time.Sleep(5 * time.Millisecond)
				}
				cancel()
				ended(t, left, time.Second)
				want := ""
				if kept != nil {
					if o := ended(t, kept, time.Second); o.Err != nil {
						t.Fatalf("%s: the call that was not cancelled: %v", lock, o.Err)
					}
					want = "me"
				}
				time.Sleep(500 * time.Millisecond)
				if owner := look(t, cl, lock).OwnerID; owner != want {
					t.Errorf("%s: the owner is %q, want %q", lock, owner, want)
				}
			}
		}
	})
}

// A member remembers a limited number of grants for its clients. Remote callers must not use that up.
func TestLongRemoteGrantsDoNotDisplaceAMembersOwn(t *testing.T) {
	testsize.LongOnly(t)
	costly(t)
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		if !isRemote(cl) {
			return
		}
		for i := range 3 {
			take(t, c.Node(i).Client(), new(twinRequest(name(i))))
		}
		var callers sync.WaitGroup
		for caller := range 64 {
			callers.Go(func() {
				for i := range 150 { // in all, well over twice the number
					if _, err := cl.Acquire(t.Context(), new(twinRequest(fmt.Sprint(caller, "/", i)))); err != nil {
						t.Error(err)
					}
				}
			})
		}
		callers.Wait()
		for i := range 3 {
			c.DelayDisk(i, 20*time.Millisecond, 0)
		}
		for i := range 3 {
			own, req := c.Node(i).Client(), twinRequest(name(i))
			ctx, cancel := context.WithCancel(t.Context())
			second := waiting(ctx, own, req)
			time.Sleep(10 * time.Millisecond) // it is on its way to the disk
			cancel()
			ended(t, second, time.Second)
			time.Sleep(200 * time.Millisecond)
			if owner := look(t, own, req.LockID).OwnerID; owner != "me" {
				t.Errorf("the owner is %q: the cancelled call has ended the grant of the first", owner)
			}
		}
	})
}

// A holder asks again, and the call times out after an attempt at each member. Its release passes
// the attempts that still wait at the leader. They must not take the lock again: nothing withdraws them.
func TestCallThatTimesOutBeforeAReleaseLeavesNoGrant(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		cl, req := streaming(t, remote(t, c, nil, 0, 1, 2)), twinRequest("l")
		held := take(t, cl, &req)
		for i := range 3 {
			c.DelayDisk(i, 50*time.Millisecond, 0)
		}
		if _, err := cl.Acquire(limit(t, 40*time.Millisecond), &req); !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Fatalf("got %v, want ErrOutcomeUnknown", err)
		}
		give(t, cl, held)
		wantFreeAfter(t, cl, 3*time.Second)
	}, testcluster.WithGRPC())
}
