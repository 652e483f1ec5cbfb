package main

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
)

// listFile holds the locks as the writing build listed them.
const listFile = "locks.json"

type grant struct {
	OwnerID, ClientID string
	Version           int64
	Weight, Limit     int32
	AcquiredAt        time.Time
	Metadata          map[string]string
}

type waiter struct {
	ClientID           string
	Priority, Position int32
	EnqueuedAt         time.Time
}

// lock is the part of client.LockInfo that must survive an upgrade.
type lock struct {
	LockID string
	grant
	Left        time.Duration // rounded; TTLs pause while the data is stored
	Holders     []grant
	WaitersInfo []waiter
}

func list(ctx context.Context, c client.Client) (locks []lock) {
	for _, listed := range must(c.GetLocks(ctx, &client.GetLocksRequest{Limit: 1000, Filter: &client.LockFilter{OnlyHeld: true}})).Locks {
		if !strings.Contains(listed.LockID, "/") {
			continue // fill has not taken it
		}
		info := must(c.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: listed.LockID, IncludeWaiters: true}))
		l := lock{Left: time.Until(info.ExpiresAt).Round(20 * time.Minute)}
		check(json.Unmarshal(must(json.Marshal(info)), &l)) // copies the fields that this build has
		if len(l.Holders) == 1 {
			l.Holders = nil // only newer builds list a sole holder
		}
		locks = append(locks, l)
	}
	require(len(locks) == heldLocks, "%d locks are held, want %d", len(locks), heldLocks)
	return locks
}
