// Package recipes has the programs of [docs/guides/recipes.md]. Its tests run each of them on
// several instances.
//
// [docs/guides/recipes.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/recipes.md
package recipes

import (
	"context"
	"log"
	"time"

	"github.com/raftlock/raftlock/client"
)

// Work is what runs under a lock. It stops when ctx ends, and sends the token with
// every read and write.
type Work = func(ctx context.Context, token int64) error

// Nightly is called on every machine at 2:00 UTC, and at its start.
func Nightly(ctx context.Context, locks client.RaftLockClient, now time.Time, report Work) error {
	due := now.UTC().Add(-2 * time.Hour).Format(time.DateOnly) // the date of the last 2:00 UTC
	_, err := client.Once(ctx, locks, "report/"+due, 48*time.Hour, report)
	return err
}

// Schedule runs on every instance. One of them at a time calls serve.
func Schedule(ctx context.Context, locks client.RaftLockClient, self string, serve Work) error {
	return client.Lead(ctx, locks, "scheduler", serve,
		client.WithTTL(10*time.Second),
		client.WithMetadata(map[string]string{"address": self}))
}

// Follow calls found with the address of each new leader, and with "" while nobody leads.
func Follow(ctx context.Context, locks client.RaftLockClient, found func(address string)) {
	for leader, err := range client.Watch(ctx, locks, "scheduler") {
		if err != nil {
			log.Print("the leader may have changed: ", err)
			continue
		}
		found(leader.Metadata["address"])
	}
}

// Encode calls encode when fewer than five others do, on all machines together.
func Encode(ctx context.Context, locks client.RaftLockClient, encode Work) error {
	return client.Do(ctx, locks, "encoder", encode, client.Permits(1, 5))
}

// Transfer calls move while it holds both accounts.
func Transfer(ctx context.Context, locks client.RaftLockClient, from, to string, move Work) error {
	return client.Do(ctx, locks, "account/"+from, move,
		client.And("account/"+to),
		client.WithWait(5*time.Second))
}

// Reserve has 5 s for the wait and the work together. It leaves at least 3 s of that to the work.
func Reserve(ctx context.Context, locks client.RaftLockClient, reserve Work) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return client.Do(ctx, locks, "stock", reserve, client.WithWait(2*time.Second))
}

// Migrate is called by every instance at its start. up applies the migrations that are missing.
func Migrate(ctx context.Context, locks client.RaftLockClient, up Work) error {
	return client.Do(ctx, locks, "migrations", up,
		client.WithWait(time.Hour),
		client.WithMaxHold(30*time.Minute))
}
