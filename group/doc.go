// Package group elects a leader among the instances of a service, lists the live instances, and
// spreads work such as partitions over them.
//
//	election := group.NewElection(locks, "billing")
//	go election.Run(ctx, nil)
//	if election.IsLeader() { … }
//
//	err := group.Spread(ctx, locks, "billing", partitions,
//		func(ctx context.Context, partition string, token int64) error { … },
//		group.WithSticky(time.Minute))
//
// [Announce] and [Watch] give the list of live instances. [Election.Leader] and [WatchOwners] say where
// to forward a request. All of them work with any client, and keep their state in ordinary locks.
//
// [Spread] moves failing work only if that can help: when it keeps failing on one instance while at
// least half of the instances work. Occasional errors, and failures that most instances share, are retried in place.
//
// Lists of instances and owners can be out of date. Only a lock decides who may act, and a lock cannot
// stop a frozen process. So send the token with every write: see [github.com/raftlock/raftlock/fence].
//
// [docs/guides/groups.md] is the guide.
//
// # Limits of Spread
//
//   - Items have no weights. Put heavy items into a group of their own, or use [WithPlacement].
//   - A move transfers no state. Save a checkpoint when the work stops, and load it when it starts.
//   - There is no quarantine: an item that crashes its process moves on and crashes the next
//     instance. Remove it from the list. To detect it, count each item's unclean exits in your
//     store, and return an error above a threshold. Or run risky work in a child process.
//   - Work that hangs, or fails after varying times of over a minute, can count as healthy. Put
//     shorter timeouts on its startup and on its calls.
//   - If most instances are broken, their items stay with them. With [WithSticky], the alert
//     RaftlockItemsUnowned then fires only if all work of an instance with several items fails. So
//     alert on the errors that [OnError] receives.
//   - An instance announces its failing items in a Bloom filter. With hundreds of them, false
//     positives delay the start of some healthy items, and keep those from being rebalanced. Fix or
//     remove the failing items.
//
// # Elections and owners
//
//   - IsLeader(): Whether this instance leads. It makes no network call, and is false as soon as the context of
//     fn ends.
//   - Leader(ctx): The leader's ID, metadata and token, or ErrVacant. It asks the cluster, so give it a
//     deadline.
//   - Watch(ctx): An iterator over the current leader and each later change.
//   - Resign(): Cancels the context of fn. The instance then queues again as a candidate.
//   - owners.Owner(item): The owner's ID, metadata and token, or ErrVacant. Before the table is loaded, and in
//     an outage, it returns ErrStale with the last known owner.
//   - `owners.Next(ctx, item, after)`: Waits for an owner whose token is greater than after. Pass 0 for any
//     owner.
//   - `group.Owner(ctx, locks, name, item)`: Asks the cluster once, and needs no table.
//
// When an instance shuts down, another takes over its leadership within half a second after its work has
// returned.
//
// The calls of this package return [the errors of package client]. Run, Announce and Spread keep trying through
// an outage, and Watch yields the error and continues. Leader and Owner fail in an outage. They return
// group.ErrVacant if there is no leader or owner, including for an unknown item. The table of WatchOwners
// returns group.ErrStale in an outage. group.ErrMoved, group.ErrRemoved and group.ErrStuck describe why and how
// work stops, as the next section explains. At a shutdown, Run can return nil, or an error with
// ErrOutcomeUnknown. So test ctx.Err() before you log a failure.
//
// # How work ends
//
// Work has failed if it panics, or returns before its context has ended. OnError receives the failure, and the
// item restarts on the same instance, after a backoff that doubles from 100 ms to 30 s. If an item keeps
// failing, another instance takes it: after about 5 s if each attempt fails immediately. If work fails on most
// instances, as in an outage of their database, all keep retrying in place. [Spread] has the thresholds and
// exceptions.
//
// When Spread stops work, context.Cause tells why:
//
//   - ErrMoved: another instance waits for the item.
//   - ErrRemoved: the item was removed from this instance's list.
//   - client.ErrLockLost: the lock was not renewed in time, or was released by force. Only in this case is the
//     lock not held until the work returns.
//   - None of these: Spread is shutting down.
//
// A failed checkpoint is not retried, and the item moves anyway. After a clean stop, return nil, ctx.Err() or
// context.Cause(ctx), without wrapping it. OnError receives any other error. That includes wrapped context
// errors, because a checkpoint that mistakenly uses the cancelled context fails that way.
//
// If work has not returned 30 s after its context ended, OnError receives group.ErrStuck. A run of a job
// inside it adds its time to drain. The work keeps its lock, and does not delay other items.
//
// After an outage, work with WithSticky may restart on another instance. In a rollout, stopping old instances
// first causes more moves, especially in a small group.
//
// To change the list of items, send the complete new list to WithItems on each instance. While the lists
// differ, each item runs on an instance that lists it, after 15 s at the latest, and the load may be uneven.
// [WithItems] says how a list that keeps changing is balanced.
//
// # Watching a group
//
// `raftlock groups` and [the status page] show each group's leader, its instances, how many items each owns,
// and whether their lists differ. An election is shown with the group of the same name. `raftlock top` shows
// the totals. The page and top list the underlying locks only if you search for :group:.
// `raftlock get shop:group:item:7` shows the owner of item 7. If the client has a Logger, an instance logs each
// rebalance that changes its items, with the reason and the counts started, moved_away and removed.
//
// A policy must allow `lock` and `look` for `NAME*`. `NAME:*` is not enough, because only an identity that may
// take the lock NAME can join the group.
//
// [docs/guides/groups.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/groups.md
// [the errors of package client]: https://github.com/raftlock/raftlock/blob/main/docs/reference/errors.md#do-and-hold
// [the status page]: https://github.com/raftlock/raftlock/blob/main/docs/guides/monitoring.md#the-status-page
package group
