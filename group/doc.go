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
// [docs/guides/groups.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/groups.md
package group
