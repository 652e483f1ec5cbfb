// Package raftlock gives a Go service distributed locks and scheduled jobs, from a cluster that
// runs inside the service itself. Most programs import these packages, and not this one:
//
//   - [github.com/raftlock/raftlock/embed] starts this instance's part of the cluster.
//   - [github.com/raftlock/raftlock/client] takes locks, also as a remote SDK. It has the published API.
//   - [github.com/raftlock/raftlock/group] elects a leader, and spreads work over instances.
//   - [github.com/raftlock/raftlock/mutex] has mutexes by name, for locks that are used often.
//   - [github.com/raftlock/raftlock/schedule] runs cron jobs.
//   - [github.com/raftlock/raftlock/testcluster] runs a whole cluster in a unit test.
//
// # Take a lock, and run a job
//
// Every instance runs this function, with a context that ends at SIGTERM:
//
//	func run(ctx context.Context) error {
//		cfg, err := embed.ConfigFromEnv()
//		if err != nil {
//			return err
//		}
//		cfg.Logger = slog.Default()
//		member, err := embed.Start(ctx, cfg)
//		if err != nil {
//			return err
//		}
//		defer member.Close() // hands this instance's vote to another
//
//		// A plain lock: the instances take turns.
//		err = client.Do(ctx, member.Client(), "migrations", func(ctx context.Context, token int64) error {
//			fmt.Println(member.Name(), "migrates the database with token", token)
//			return nil // stop early if ctx ends: the lock may be lost
//		})
//		if err != nil {
//			return err
//		}
//
//		// A job: one instance runs it at each due time, until ctx ends.
//		when := cmp.Or(os.Getenv("SCHEDULE"), "0 2 * * *") // 2:00 UTC
//		return schedule.Run(ctx, member.Client(), "report", when,
//			func(ctx context.Context, due time.Time, token int64) error {
//				fmt.Println(member.Name(), "writes the report for", due.Format(time.RFC3339))
//				return nil
//			}, schedule.WithDrain(time.Minute)) // at a shutdown, a run gets this long to finish
//	}
//
// On a laptop, set RAFTLOCK_STANDALONE=true. In production, set RAFTLOCK_JOIN, RAFTLOCK_SECRET and
// RAFTLOCK_DATA_DIR, and run "raftlock init" once. [First steps] shows each step.
//
// # Guarantees
//
//   - Mutual exclusion. A lock has at most one holder, unless all holders use client.Shared or
//     client.Permits.
//   - Fencing tokens. Every grant has a unique token (Lock.Version). Tokens increase across all
//     locks, restarts and leader changes. A renewal keeps the token.
//   - No early expiry. Unless it is released or withdrawn, a grant lasts at least one TTL from
//     its request, whichever members fail. TTLs stop counting down while there is no leader.
//   - Durability. A call is acknowledged when a quorum has it on disk. A call that may have been
//     applied fails with client.ErrOutcomeUnknown. Retry it with the same RequestID to get its result.
//   - Fairness. Waiters are served by priority, then in order of arrival. A release grants the lock
//     to the next waiter in the same commit. A waiter keeps its queue position if it reconnects
//     within 2 s of a disconnect, or 10 s of a leader change.
//   - Linearizable reads, at every member.
//
// A member never exits your process, panics into your code, handles signals, writes to a standard
// stream, or leaks a goroutine. Any number of members can share a process. If a member fails,
// [Node.Done] and [Node.Err] report it. Its dependencies register [some names] globally.
//
// # Limits
//
// No lock service can stop a process that does not know that it has lost its lock, for example
// because it was frozen. So the protected resource must store the highest token that it has seen,
// and reject lower ones. Package fence has code for databases, files, HTTP and object stores.
//
// Wall clocks determine the due times of jobs, but never expire a lock. A new leader raises the
// token counter to its wall clock in microseconds. So tokens keep increasing after a restore or a
// new bootstrap, unless the clock was set back.
//
// A member whose data directory was lost or replaced has forgotten its votes, and stops with
// ErrDiskLost. With Join, the leader replaces that member, and the instance keeps running. Data
// from a newer version stops a member with ErrUnknownFormat before it is applied. A damaged log
// is ErrCorrupt, except for the torn last write that a crash can leave.
//
// # Structure
//
// This package has the lock table, and [Node], which connects it to raft, the disk and the
// network. The table (statemachine*.go and waitqueue.go) uses no clock, no I/O, no goroutine
// and no configuration. So all members that apply the same log have the same table.
//
// Call [Open] yourself only to give a member your own [Storage] or [Transport].
//
// [Design] explains the implementation. [Guarantees] names the tests of each guarantee.
//
// [First steps]: https://github.com/raftlock/raftlock/blob/main/docs/guides/first-steps.md
// [some names]: https://github.com/raftlock/raftlock/blob/main/docs/reference/linking.md
// [Design]: https://github.com/raftlock/raftlock/blob/main/docs/design.md
// [Guarantees]: https://github.com/raftlock/raftlock/blob/main/docs/reference/guarantees.md
package raftlock
