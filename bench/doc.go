// Command bench runs the same work against raftlock, etcd, hashicorp/raft and Redis.
// It prints tables, and can write them and two charts into docs/reference/benchmarks.md.
// It is a module of its own, so that raftlock does not depend on the other systems.
//
//	go run . -systems remote,redis -workers 64,256 -rounds 3 -duration 1s
//	go run . -targets follower,failover -profiles /tmp/profiles
//	go run . -parts rates -systems join,do-remote -against a8afdbf4 -roundtrip 150ms
//
// go run . -h lists all flags. make compare takes them in ARGS, and rewrites the page unless you
// give -docs=, -against, -bare, -roundtrip or -targets, or only one of the parts rates and silence.
//
// A target is a comparison for which we have set a goal (target.go). Only the terminal shows those,
// and the ratios of the rates.
//
// # Rounds
//
// Systems take turns, each with a new process, fresh data and a warm-up. CPU includes clients and
// servers. Clusters share one process with the workers, except in a failover and with a silent leader.
//
// Each figure is measured in every round, and each rate for the same time. One caller of Do works
// beside a job, a leader and an open status page, unless you give -bare.
//
// # Systems
//
//   - raftlock with Join: three instances with a secret and TLS. The workers call
//     Member.Client. Under load, they pay for TLS, and for a client that can move each call to
//     another member.
//   - The fleet: the same cluster, and a remote client for each worker, up to 256 clients.
//   - The other rows of raftlock: InitialCluster and default settings. "In process" is the leader's
//     process. Only the row "TLS" has TLS. It is mutual, also between members. Do has default options.
//   - Redis: one server, appendfsync always, bsm/redislock, and a connection for each worker.
//     "Pipelined" uses the experimental AutoPipeline of go-redis.
//   - etcd: one transaction for each call, at the leader. That is cheaper than concurrency.Mutex.
//   - hashicorp/raft: a plain map, raft-wal, and the largest batches.
//
// # Failover
//
// Each member is a process. raftlock runs with InitialCluster, and without TLS. After kill -9 of the
// leader, a remote client starts a call every 10 ms. We take the time to the first grant.
//
// # Silent leader
//
// Five instances with Join are processes, and the leader gets SIGSTOP. Each other instance and four
// remote clients have one caller. We take the time until its calls are normal again.
package main
