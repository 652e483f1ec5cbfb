// Package group tells the instances of a service who leads, who is alive, and who owns what.
//
//	election := group.NewElection(locks, "billing")
//	go election.Run(ctx, nil)
//	if election.IsLeader() { … }
//
//	err := group.Spread(ctx, locks, "billing", partitions,
//		func(ctx context.Context, partition string, token int64) error { … },
//		group.WithSticky(time.Minute))
//
// [Announce] and [Watch] give the list of living instances. [Election.Leader] and [WatchOwners] say where
// to forward a request. All of them work with any client, and keep their state in ordinary locks.
//
// Lists and placements only advise. Who may act is decided by a lock alone, and a lock cannot stop
// a paused process. So send the token with every write: see [github.com/raftlock/raftlock/fence].
//
// [docs/guides/groups.md] is the guide.
//
// [docs/guides/groups.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/groups.md
package group
