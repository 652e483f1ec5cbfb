// Package recipes has solutions to copy. Its tests run them on several instances. Those of [Rows] need
// a database, and are in tests/stores. [docs/guides/recipes.md] explains the calls and options that they use.
//
// [docs/guides/recipes.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/recipes.md
package recipes

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log"
	"time"

	"github.com/raftlock/raftlock/client"
)

// Work is what runs under a lock. It stops when ctx ends, and sends the token with
// every read and write.
type Work = func(ctx context.Context, token int64) error

// Nightly is called on every machine at 2:00 UTC, and at its start.
//
// It is for a program that another scheduler starts. Otherwise use schedule.Run. The lock's name
// contains the date on which the job was last due. So a start at 1:00 catches up on a missed night,
// and does not suppress the run at 2:00. After an error, back off and call it again with the same now.
//
// If a machine dies before the success is recorded, another one starts the job again after the TTL.
//
// Do not use it alone for a job that must never run twice: commit its result with fence.DB.Once.
func Nightly(ctx context.Context, locks client.RaftLockClient, now time.Time, report Work) error {
	due := now.UTC().Add(-2 * time.Hour).Format(time.DateOnly) // the date of the last 2:00 UTC
	_, err := client.Once(ctx, locks, "report/"+due, 48*time.Hour, report)
	return err
}

// Schedule runs on every instance. One of them at a time calls serve.
//
// When that instance loses the lock, the context of serve ends, and Lead queues again. It also does so
// if serve fails. An instance that does not lead must refuse requests.
//
// If a machine dies, the next instance leads after 10 s.
//
// Do not use it with an "is leader" flag that serve sets and clears. The flag stays set while the
// work is stopping, and another instance may lead by then: use group.Election.IsLeader. Do not
// call Lead for each shard either, which puts all shards on the first instance: use group.Spread.
func Schedule(ctx context.Context, locks client.RaftLockClient, self string, serve Work) error {
	return client.Lead(ctx, locks, "scheduler", serve,
		client.WithTTL(10*time.Second),
		client.WithMetadata(map[string]string{"address": self}))
}

// Follow calls found with the address of each new leader, and with "" while nobody leads.
//
// If a machine dies while it leads, Follow reports its address until the lock expires.
//
// Do not use it to decide who may write: what Watch reports may already be outdated.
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
//
// If a machine dies, its permits are freed after the TTL.
//
// Do not use it if your database must reject every holder that has lost its permit. Use five locks.
func Encode(ctx context.Context, locks client.RaftLockClient, encode Work) error {
	return client.Do(ctx, locks, "encoder", encode, client.Permits(1, 5))
}

// Transfer calls move while it holds both accounts.
//
// If a machine dies, other transfers with these accounts fail with ErrTimeout for one TTL.
//
// Do not use it if both accounts are rows of one database. Use its row locks.
func Transfer(ctx context.Context, locks client.RaftLockClient, from, to string, move Work) error {
	return client.Do(ctx, locks, "account/"+from, move,
		client.And("account/"+to),
		client.WithWait(5*time.Second))
}

// Reserve has 5 s for the wait and the work together. It leaves at least 3 s of that to the work.
//
// If a machine dies while it holds the lock, other calls fail with ErrLockHeld for one TTL.
//
// Do not use it for hundreds of callers in one process. Use a mutex.Set.
func Reserve(ctx context.Context, locks client.RaftLockClient, reserve Work) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return client.Do(ctx, locks, "stock", reserve, client.WithWait(2*time.Second))
}

// Export starts long work unless that is running already. Answer ErrLockHeld with 409, and an outage with 503.
// Only the attempt has a deadline, so the answer takes at most 2 s, and the work as long as it needs.
//
// If a machine dies during an export, other calls fail with ErrLockHeld for one TTL.
//
// Do not use it where nothing waits for it at a shutdown, as http.Server.Shutdown does: Close waits for no Hold.
func Export(ctx context.Context, locks client.RaftLockClient, customer string, export Work) error {
	trying, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	held, err := client.Hold(trying, locks, "shop/export/"+customer, client.NoWait())
	if err != nil {
		return err // 409 for client.ErrLockHeld, 400 for client.ErrInvalidArgument, and otherwise 503
	}
	// In an outage, the release takes at most 5 s, and then goes on in the background.
	defer held.Release(trying)
	working, done := held.Bind(ctx) // ends with the request, or if the lock is lost
	defer done(nil)
	err = export(working, held.Token())
	return cmp.Or(held.Err(), err) // a lost lock comes first, because it has cancelled the export
}

// Migrate is called by every instance at its start. hasPending asks the database whether a migration
// is missing, as goose's Provider.HasPending does, and up applies those that are. Most starts need no
// lock, so they do not wait for the cluster, which takes a while after all instances have crashed.
//
// In up, call your migration tool with the context that up gets. Start serving only if Migrate
// returns nil.
//
// If a machine dies, the next instance takes over after the TTL. So put each migration and its
// version number into one transaction.
//
// Do not use it if your tool can take a lock in the database, which is safer.
func Migrate(ctx context.Context, locks client.RaftLockClient, hasPending func(context.Context) (bool, error), up Work) error {
	if pending, err := hasPending(ctx); err != nil || !pending {
		return err
	}
	return client.Do(ctx, locks, "migrations", up,
		client.WithWait(time.Hour),
		client.WithMaxHold(30*time.Minute))
}

// TryLock takes a lock for a fixed time, and does not renew it. Any instance can release it with Unlock.
//
// Each call has a request ID of its own, so the same owner does not get the lock twice.
//
// If a machine dies, the lock stays held until its owner releases it, or ttl has passed.
//
// Do not use it for work in this process: client.Do tells that work when it has lost the lock.
func TryLock(ctx context.Context, locks client.RaftLockClient, name, owner string, ttl time.Duration) (bool, error) {
	_, err := locks.Acquire(ctx, &client.AcquireRequest{LockID: name, ClientID: owner, RequestID: rand.Text(), TTL: ttl})
	if errors.Is(err, client.ErrLockHeld) {
		return false, nil
	}
	return err == nil, err
}

// Unlock releases a lock of TryLock, and reports whether that owner had it.
//
// If a machine dies during the call, repeat it at another one.
//
// Do not use it with an owner's name that several pieces of work share: one could release the lock of the next.
func Unlock(ctx context.Context, locks client.RaftLockClient, name, owner string) (bool, error) {
	lock, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: name})
	if errors.Is(err, client.ErrLockNotFound) || err == nil && lock.OwnerID != owner {
		return false, nil
	} else if err != nil {
		return false, err
	}
	_, err = locks.Release(ctx, &client.ReleaseRequest{LockID: name, ClientID: owner, Version: lock.Version})
	return err == nil, err
}
