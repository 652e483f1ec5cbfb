// Package arbiter has the stores for embed.Config.Arbiter. An arbiter is one record outside the
// cluster, which lets instances without persistent storage bootstrap and recover by themselves.
//
//	cfg.Arbiter = arbiter.OpenSQL("pgx", databaseURL, "billing") // a row in your database
//	cfg.Arbiter = arbiter.Kubernetes("billing")                  // or a Lease in the pod's namespace
//
// The instances write the record every few seconds, and not for each lock. If it is unavailable for
// longer than embed.Config.ArbiterGrace, the locks stop until it is back. See the [guide].
//
// The package links no database driver and no Kubernetes module. To keep the record somewhere else,
// implement [Store], and test it with [github.com/raftlock/raftlock/arbiter/arbitertest.Run].
//
// # Other stores
//
// A store of your own implements [Store], and needs a cluster secret. Also implement [PrimaryStore] if you can,
// because without it recoveries are slower, and a failover of the store can give a lock two holders.
//
// A store that wraps another one, for example to measure it, must have the method Unwrap: see [Wrapper].
//
// Only Join can detect that instances have different records: they then form one cluster, and report that the
// arbiter is off. The voters other than the leader renew the record eight times in a grace period. The default
// grace period suits a Lease in a replicated control plane, but not the upgrades of a single one.
//
// # Takeovers
//
// After a lost quorum, a takeover waits for the grace period plus DefaultTTL. Waiting instances count that time
// by their monotonic clocks, and keep the count in the record. So no wall clock can shorten it, and time in
// which no instance runs does not count. The count goes on after a restart of the database, and while processes
// restart, if each lives for about 15 s. [A call] does not give up while its instance counts down, unless its
// own deadline ends. An instance takes over only when it can grant at once, so a new one is not ready before
// then. Only the part of DefaultTTL beyond two grace periods follows the takeover, as [a recovery pause]. A
// survivor with a log goes first.
//
// Without Join, a new instance cannot ask whether others still run. So after a graceful stop it waits for 6 s,
// in which a running cluster can repair a record that has come from a backup. A restart at the same address
// does not wait.
//
// Voters that restart in their places after `kill -9` [adopt their logs], and need no takeover, unless their
// machines have rebooted.
//
// Only the takeover of a pair lets holders renew their locks, because its survivor has the whole log. If a long
// grace period makes the recovery from a lost quorum too slow, [recover manually].
//
// # Long TTLs
//
// Locks with a TTL above DefaultTTL are recorded by name, and only those wait longer after a takeover. The
// records of jobs and of Once do not count.
//
//   - The first use of a long TTL for a lock costs one write to the arbiter. Further uses need no write while
//     the lock is held, and for five minutes after the last call, unless the leader changes. By default, the
//     record keeps that TTL for about six minutes after its last use: those five, and one grace period.
//   - After a takeover, the owner raftlock:takeover holds each recorded lock for the rest of its TTL, and the
//     leader's status lists them. A former holder loses its lock at the next renewal. If you know that it has
//     stopped, [release the lock by force].
//   - A process that waits for such a lock must live until that time is over. If it is killed first, its
//     request has recorded the TTL again, and the next takeover begins that wait anew. So keep the default TTL
//     for a lock that you take at startup.
//   - If more than 32 locks have a long TTL, the 32 longest are recorded by name. After a takeover, all locks
//     wait for the longest of the rest. The leader warns about that. If many locks share a long TTL, raise
//     DefaultTTL to it.
//
// # Finished work
//
// In a database, the records of jobs and of Once are in further rows of the table, whose names begin with
// raftlock:work. Each has about 8 KiB, and [only those that change are written]. The leader repairs them after
// a restore or a failover. Rows that have emptied are used again, so their number follows the most records that
// you have had at once.
//
// A Lease, or another store that is no [WorkStore], has the records in each renewal. It holds 64 KiB, compressed, which is
// enough for 500 jobs, or for about 1 000 records of Once. It leaves out the jobs' history to make room. When
// it is full, new work is refused with ErrRateLimit before it runs, and the error names that limit.
//
// # Failovers
//
// Each write of the record notes which of the database's primaries has answered. A primary keeps its identity
// through a clean restart. A crash of PostgreSQL counts as a failover, and so do a few other events, which
// [OpenSQL] lists.
//
// A voter goes on at the new primary while its own mandate runs, or that of its leader, so a failover within
// the grace period costs no lock. In all other cases, the cluster heals by a takeover, and its wait begins at
// the first read from the new primary. That includes one of two voters that fails just then, and a start after
// a graceful stop on the old primary, or on another node of a Galera cluster. So a service that is restarted
// together with a development MySQL that does not sync waits for 90 s.
//
// A former MySQL primary that takes writes again before it has caught up with its successor keeps its identity,
// which counts as a restored record. Give each MariaDB server its own server_id.
//
// # Copies and outsiders
//
// Unless you [leave the record out] of a dump, staging gets production's cluster ID. So if you set a secret,
// give each environment its own, or remote clients cannot tell the two clusters apart. The environments do not
// merge:
//
//   - If staging starts on a copy, it becomes a cluster of its own, as after a lost quorum, with production's
//     job records. If you have given it another secret or ClusterName than production, one process must live
//     through that whole wait.
//   - If staging's database is refreshed while it runs, the leader replaces the copied record after about 9 s,
//     and lifts its tokens above the copy's. That takes one election, and holders keep their locks. If the
//     refresh outlasts the grace period, staging heals by a takeover.
//   - If the copied record is unreadable, or says that the arbiter is off, you must [delete it].
//
// A developer's machine may share staging's database. Unless it calls Member.Leave at its start, two rules
// protect the real instances:
//
//   - Only an instance that the voters can dial becomes a voter, or is ready. One behind NAT takes locks, and
//     holds up no rollout.
//   - An instance that could not reach a running cluster, or be reached by it, lets all others go first. After
//     a crash, it takes over two grace periods later than they would, so after 3.5 minutes. After a graceful
//     stop, it waits for as long as it could not reach the cluster, between a third of the grace period and two,
//     so from 20 s to 2 minutes. One that only the voters could not dial waits 2 minutes.
//     The same goes for a real instance behind a partition. With SQLite, nobody waits like that:
//     a new container that cannot reach the old one has locks as soon as that has stopped gracefully. It is not
//     ready before then, so the update must not wait for its probe.
//
// So a laptop can still take the cluster if staging is down for longer, or if the laptop starts while staging
// is down. Staging's instances then name its host in their logs, and recover when it stops.
//
// # A deleted or restored record
//
// The record is authenticated with [a secret of your own], and follows its rotation. Without one, only
// ClusterName tells it from the record of another service.
//
// A healthy cluster repairs a record within 3 s if it is deleted, or rolled back by a restore. If new instances
// find a restored record first, they wait for a takeover in full. But a missing record looks exactly like an
// ordinary start. So does a backup from a time when the cluster was stopped or was waiting for a takeover, and
// a backup for which an instance still has the matching old log. So do not delete or restore the record while
// running instances cannot reach the database.
//
// If the database is made anew and a new cluster starts in it first, the old instances join that one. An
// instance with DataDir does not, and its error names both clusters. If the record is lost together with all
// instances, the new ones bootstrap a new cluster: finished work is forgotten, and [the rules for a bootstrap]
// apply to tokens and remote clients.
//
// # Turn the arbiter on or off
//
// To turn the arbiter on or off, use an ordinary rollout, with Join and a secret of your own on all instances.
// If you have neither, first [set your own secret], and roll out Join. The rollouts lose no lock. A move to
// another record takes the same steps: without Join, the new instances would form a second cluster. A new grace
// period needs only a rollout. While any member lacks the setting, the arbiter is off: the cluster does not
// recover by itself. The status says so only if the leader has the setting. Keep the old record's table or Role
// until the rollout has finished, because the voters must record the change. Afterwards, delete that record.
//
// If the arbiter is gone for good, stop all instances that have the setting, and
// [recover or bootstrap manually] with instances that lack it. Delete the record before you use it again.
//
// A voter's data directory does not start without the arbiter that it has run with, because the others rely on
// its mandate. If you reuse directories, give the instance an empty one, or shut the voter down gracefully
// while another one remains.
//
// [guide]: https://github.com/raftlock/raftlock/blob/main/docs/guides/arbiter.md
// [A call]: https://github.com/raftlock/raftlock/blob/main/docs/guides/locks.md#timeouts-and-deadlines
// [a recovery pause]: https://github.com/raftlock/raftlock/blob/main/docs/guides/disasters.md#the-recovery-pause
// [adopt their logs]: https://github.com/raftlock/raftlock/blob/main/docs/guides/deployment.md#the-default-data-directory
// [recover manually]: https://github.com/raftlock/raftlock/blob/main/docs/guides/disasters.md#recover-from-a-lost-quorum
// [release the lock by force]: https://github.com/raftlock/raftlock/blob/main/docs/guides/operations.md#force-a-release
// [only those that change are written]: https://github.com/raftlock/raftlock/blob/main/docs/reference/benchmarks.md#what-the-arbiter-writes
// [leave the record out]: https://github.com/raftlock/raftlock/blob/main/docs/guides/operations.md#staging-from-a-dump
// [delete it]: https://github.com/raftlock/raftlock/blob/main/docs/guides/arbiter.md#protect-the-record
// [a secret of your own]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#set-your-own-secret
// [the rules for a bootstrap]: https://github.com/raftlock/raftlock/blob/main/docs/guides/other-setups.md#bootstrap
// [set your own secret]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#set-your-own-secret
// [recover or bootstrap manually]: https://github.com/raftlock/raftlock/blob/main/docs/guides/disasters.md
package arbiter
