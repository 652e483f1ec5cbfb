package testcluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

// The client pings its member once a second. The cut may come at any point between two pings.
func TestRemoteWaiterKeepsItsPlaceIfItsMemberIsNotHeard(t *testing.T) {
	for before := 800 * time.Millisecond; before <= 1100*time.Millisecond; before += 50 * time.Millisecond {
		waiterKeepsItsPlace(t, before, (*Cluster).Cut)
	}
}

// The leader notices a broken connection at once, so the 2 s of the place begin at once.
func TestRemoteWaiterKeepsItsPlaceIfItsMemberIsDisconnected(t *testing.T) {
	waiterKeepsItsPlace(t, 750*time.Millisecond, func(c *Cluster, member, leader int) { c.Drop(member, leader, 1) })
}

// waiterKeepsItsPlace lets a remote client wait at a follower for some time, and then cuts that off.
func waiterKeepsItsPlace(t *testing.T, before time.Duration, cut func(c *Cluster, member, leader int)) {
	synctest.Test(t, func(t *testing.T) {
		c := New(t, 3, WithGRPC(), func(c *Cluster) { c.tick = 50 * time.Millisecond })
		leader := c.Leader()
		muted, local := (leader+1)%3, c.Node(leader).Client()
		cfg := c.ClientConfig()
		cfg.Endpoints = slices.Concat(cfg.Endpoints[muted:], cfg.Endpoints[:muted])
		held, err := local.Acquire(t.Context(), &client.AcquireRequest{LockID: "l", ClientID: "holder", TTL: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan string, 2)
		wait := func(cl client.RaftLockClient, id string) {
			_, _ = cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "l", ClientID: id, TTL: time.Second, Wait: true, WaitTimeout: time.Minute})
			served <- id
		}
		go wait(c.Dial(cfg), "first")
		time.Sleep(before)
		go wait(local, "second")
		cut(c, muted, leader)
		time.Sleep(5 * time.Second)
		c.Heal()
		if _, err := local.Release(t.Context(), &client.ReleaseRequest{LockID: "l", ClientID: "holder", Version: held.Lock.Version}); err != nil {
			t.Fatal(err)
		}
		if a, b := <-served, <-served; a != "first" {
			t.Errorf("cut after %v: %s is served before %s", before, a, b)
		}
	})
}

// The closing leader hears of its successor, but cannot reach it. It has nothing more to wait for.
func TestCloseDoesNotWaitForASuccessorThatItCannotReach(t *testing.T) {
	for after := time.Duration(0); after < 8*time.Millisecond; after += time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			c := New(t, 3)
			leader := c.Leader()
			c.Delay(Everyone, Everyone, time.Millisecond, 0)
			time.Sleep(100 * time.Millisecond)
			drop := time.AfterFunc(after, func() { c.Drop(leader, Everyone, 1) })
			defer drop.Stop()
			defer c.Crash(leader)
			begun := time.Now()
			if err := c.Node(leader).Close(); err != nil || time.Since(begun) >= 2*time.Second {
				t.Errorf("connections break after %v: Close takes %v, and returns %v", after, time.Since(begun), err)
			}
		})
	}
}
