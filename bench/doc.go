// Command bench runs the same work against raftlock, etcd, hashicorp/raft and Redis.
// It prints tables, and can write them and two charts into docs/reference/benchmarks.md.
// It is a module of its own, so that raftlock does not depend on the other systems.
//
//	go run . -systems remote,redis -workers 64,256 -rounds 3 -duration 1s
//	go run . -targets follower,failover -profiles /tmp/profiles
//	go run . -parts overload-500ms -systems join-follower,redis -overload 1m -callers 2000 -rounds 1
//	go run . -parts rates -systems join,do-remote -against 49d9d721 -roundtrip 150ms
//
// go run . -h lists all flags. make compare takes them in ARGS, and rewrites the page unless you
// give -docs=, -against, -roundtrip or -targets, or only some of the parts rates, overload, silence
// and keep. The part keep alone rewrites only its own table.
//
// A target is a comparison for which we have set a goal (target.go). Only the terminal shows those,
// and the ratios of the rates.
//
// # Rounds
//
// Systems take turns, each with a new process, fresh data and a warm-up. CPU includes clients and
// servers. Clusters share one process with the workers, except in a failover and with a silent leader.
//
// Each figure is measured in every round, and each rate for the same time.
//
// # Systems
//
//   - raftlock with Join: three instances with a secret, as in the README. The workers call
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
// # Overload
//
// Each of 8 000 callers takes a new, free lock with Hold and releases it, at most five times a
// second. The deadline covers only the acquire. We count the pairs that end within the overload.
// Meanwhile, the same client holds another lock with a TTL of 10 s. Only a longer -overload tests
// that holder hard.
//
// Redis gets 1 024 connections, and a deadline does not interrupt a call that has one. The row "HTTP"
// calls APIHandler without a connection. The fleet has 256 clients. On the one lock, 40 callers share a client.
//
// A caller is normal again when it makes 20 pairs in a row, each within 100 ms. We take the time to
// the end of its last slower pair, and give up after 30 s.
//
// # Silent leader
//
// Five instances with Join are processes, and the leader gets SIGSTOP. Each other instance and four
// remote clients have one caller. We take the time until its calls are normal again.
//
// # Keep
//
// Three instances with Join and a secret share one process, and each has a set with
// Keep(time.Second). Do is client.Do on the same cluster. The 48 callers are spread over the
// instances, and their work keeps a core busy. The single caller, the 256 callers and the idle holds
// are at a follower. The heap includes the members, which remember freed locks for a minute.
package main
