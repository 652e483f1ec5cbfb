package testcluster

import (
	"context"
	"errors"

	"github.com/raftlock/raftlock/client"
)

// Expire ends a lock now, as if its TTL had run out. It needs no virtual time, so it also suits a test
// with a real socket or database. For a job, an election or a mutex, pass its name.
//
// When Expire returns, the contexts of the lock's holders have ended with a cause that wraps
// [client.ErrLockLost], and the lock is free, or has passed to the next waiter. Each later holder has a
// higher token. A shared lock loses all its holders. Work under client.And ends, and releases its other
// locks when it returns.
//
// It works for all clients of the cluster, also for one that is dialled with [Cluster.ClientConfig], if that
// keeps the DialOptions. Expire fails the test if nobody holds the lock, or if the cluster has no quorum.
func (c *Cluster) Expire(name string) {
	c.tb.Helper()
	if !c.isAlive("Expire") {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cl := c.Client()
	info, err := cl.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: name, IncludeWaiters: true}) // that includes the holders
	if errors.Is(err, client.ErrLockNotFound) || err == nil && info.OwnerID == "" {
		c.tb.Fatalf("testcluster: cannot expire lock %q: nobody holds it; wait until the work under it has begun", name)
	}
	if err != nil {
		c.tb.Fatalf("testcluster: cannot expire lock %q: %v", name, err)
	}
	for _, h := range info.Holders { // first, so that no holder still works when the next one begins
		c.leases.Expire(h.Version)
	}
	for _, h := range info.Holders {
		_, err := cl.Release(ctx, &client.ReleaseRequest{LockID: name, ClientID: h.ClientID, Version: h.Version, Force: true, Reason: "testcluster.Expire"})
		holderWasFirst := errors.Is(err, client.ErrNotLockOwner) || errors.Is(err, client.ErrVersionMismatch) || errors.Is(err, client.ErrLockNotFound)
		if err != nil && !holderWasFirst {
			c.tb.Fatalf("testcluster: cannot expire lock %q: %v", name, err)
		}
	}
}
