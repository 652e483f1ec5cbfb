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
// [guide]: https://github.com/raftlock/raftlock/blob/main/docs/guides/arbiter.md
package arbiter
