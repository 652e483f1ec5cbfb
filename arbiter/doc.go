// Package arbiter has the stores for embed.Config.Arbiter. An arbiter is one record outside the
// cluster, which lets instances without persistent storage bootstrap and recover by themselves.
//
//	cfg.Arbiter = arbiter.OpenSQL("pgx", databaseURL, "billing") // a row in your database
//	cfg.Arbiter = arbiter.Kubernetes("billing")                  // or a Lease in the pod's namespace
//
// The instances write the record every few seconds, and not for each lock. If it is unavailable for
// longer than embed.Config.ArbiterGrace, the locks stop until it is back. See the [guide].
//
// The package links no database driver and no Kubernetes module. For an S3 bucket, use the module
// [github.com/raftlock/raftlock/arbiter/s3arbiter]. To keep the record somewhere else,
// implement [Store], and test it with [github.com/raftlock/raftlock/arbiter/arbitertest.Run].
//
// # Other stores
//
// A store of your own implements [Store]. Add these if you can, because each has a cost if it is missing:
//
//   - [PrimaryStore]. Without it, recoveries are slower, and a failover of the store can give a lock two holders.
//   - A Location in its [Description]. Without it or a DataDir, a voter that is killed and restarts in place
//     discards its log. If that costs the quorum, locks stop for about 100 s instead of a few.
//   - KeepsSecrets in its [Description], if only the service can write the record. Without it, you must set a cluster secret.
//   - [WorkStore]. Without it, there is room for only 500 jobs, or about 1 000 records of Once.
//
// A store that wraps another one, for example to measure it, must have the method Unwrap: see [Wrapper].
//
// Only Join can detect that instances have different records: they then form one cluster, and report that the
// arbiter is off. The voters other than the leader renew the record eight times in a grace period. The default
// grace period suits a Lease in a replicated control plane, but not the upgrades of a single one.
//
// The manual has [the exact rules] for takeovers, finished work, failovers and copies of the database.
//
// [guide]: https://github.com/raftlock/raftlock/blob/main/docs/guides/arbiter.md
// [the exact rules]: https://github.com/raftlock/raftlock/blob/main/docs/reference/arbiter.md
package arbiter
