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
// [docs/guides/groups.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/groups.md
package group
