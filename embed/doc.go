// Package embed runs one instance of a lock cluster in your process, with its disk, network and TLS.
// A service needs only its database. Every instance runs the same program:
//
//	package main
//
//	import (
//		"context"
//		"log"
//		"log/slog"
//		"os"
//		"os/signal"
//		"syscall"
//
//		_ "github.com/jackc/pgx/v5/stdlib"
//		"github.com/raftlock/raftlock/arbiter"
//		"github.com/raftlock/raftlock/client"
//		"github.com/raftlock/raftlock/embed"
//	)
//
//	func main() {
//		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
//		defer stop()
//		cfg := embed.Config{Arbiter: arbiter.OpenSQL("pgx", os.Getenv("DATABASE_URL"), "billing")}
//		err := embed.Run(ctx, cfg, func(ctx context.Context, member *embed.Member) error {
//			return client.Lead(ctx, member.Client(), "billing/outbox", func(ctx context.Context, token int64) error {
//				slog.Info("this instance sends the emails", "token", token)
//				<-ctx.Done() // work until the lock is lost, or the process stops
//				return nil
//			})
//		})
//		if err != nil {
//			log.Fatal(err)
//		}
//	}
//
// [client.Do] takes locks, and [github.com/raftlock/raftlock/schedule.Run] runs jobs.
// [First steps] takes a service from a laptop to Kubernetes.
//
// # Modes
//
// Most services set only Arbiter in their [Config]. The instances then find each other through
// one row in the database, and the cluster starts and recovers by itself. If the database is down for
// longer than ArbiterGrace, by default a minute, all locks stop until it is back.
//
// There are three other modes:
//
//   - Join (RAFTLOCK_JOIN) without an Arbiter is for instances with persistent disks. They share a DNS
//     name and a Secret. An operator [bootstraps] and recovers the cluster.
//   - InitialCluster (RAFTLOCK_INITIAL_CLUSTER) lists [fixed members], which keep their names and disks.
//   - Standalone (RAFTLOCK_STANDALONE) is a cluster of this one instance. Never use it for replicas.
//
// With Arbiter, Join or both, the cluster has automatic membership: its leader [chooses the voters]
// among the instances.
//
// If [Run] does not fit your program, call [Start], which waits until the cluster serves, or [Open],
// which does not. Then call [Member.Leave] at SIGTERM, and [Member.Close] after your requests and jobs have ended.
//
// # Serving remote clients
//
// Remote programs connect with [client.Dial]: to the peer port of any instance, or to ListenClient.
// [Member.RegisterService] serves them on your own gRPC server instead. For your HTTP server, there
// are [Member.ReadinessHandler], [Member.HealthHandler], [Member.StatusHandler] and [Member.APIHandler].
// With a secret, also a generated one, the last two answer 403 unless you use
// [BehindLogin] or [Member.StatusTLS].
//
// # In your process
//
// A process may run any number of members. The package sets no signal handler,
// and writes to no standard stream. But it links etcd's write-ahead log, which registers
// Prometheus collectors and protobuf files globally. [Linking] lists them, and has the
// fix for the panic `proto: file "auth.proto" is already registered`.
//
// # Readiness and health
//
// [Member.ReadinessHandler] and [Member.HealthHandler] both answer 200 while the instance serves locks. Both
// answer 503 until it has joined, and after its member has closed or failed. A new instance also gets 503 while
// a voter cannot reach it, or while it waits for a dead voter's replacement.
//
// They differ when an instance that has passed the probe is partitioned or has no leader: then only
// HealthHandler answers 503. So with ReadinessHandler, a disruption budget counts a partitioned voter as
// available.
//
// At a shutdown, a voter waits up to LeaveTimeout for its replacement, and the rest takes at most 8 s. If a
// voter exits without a handover, the leader only replaces it after VoterGrace. Until then, new instances fail
// their probes, which holds up the rollout and protects the quorum. If no replacement is in progress after
// twice VoterGrace, they pass anyway.
//
// # Changes of the voters
//
//   - If a voter shuts down, the leader promotes another instance, then removes the old voter.
//   - If a voter is unreachable for VoterGrace, the leader replaces it in the same way. If the old voter
//     returns, it erases its log and continues as a non-member.
//   - If no other instance can replace a missing voter, the leader removes missing voters until three are left.
//     If one of those three is missing, it removes that too, and the other two are [a pair].
//   - If a voter restarts with the same name and an empty disk, the leader replaces it immediately. If there is
//     no spare instance, the cluster has two voters until the restarted one has caught up.
//   - If a voter shuts down, and no instance can replace it, the leader removes it after 4 s, even if fewer
//     than three are left. The cluster grows back when new instances start.
//
// A voter that restarts with its existing disk gets ready without waiting for another voter's replacement. An
// instance keeps its locks, waits and permissions when its role changes. You cannot add a member manually. You
// can remove one, but the leader may choose it again.
//
// `raftlock status --cluster` and the status page show each instance's role, what is blocking a change of
// voters, and any failed voter that was replaced in the last minute. The audit log records each change as a
// voters event, and its intermediate steps at the debug level.
//
// # Join
//
// Without AdvertisePeer, an instance advertises the local IP address through which it reaches the others. If
// DNS lists no other machine yet, it corrects that address later.
//
// [Start] blocks until the cluster has been bootstrapped, so use [Run] or [Open] in the deployment that comes
// before the bootstrap. Without Run, [Member.Done] and [Member.Err] report a failure.
//
// To drop Join from a Deployment that has an arbiter, roll out without RAFTLOCK_JOIN, keep the secret, and
// delete the headless Service afterwards. Keep both if [remote programs] need a name for the cluster.
//
// A cluster of one or two instances can restart with its existing disks. If your deployments replace them with
// new instances, set Ephemeral.
//
// # A new bootstrap
//
// After `raftlock init` or AutoInit, a member logs a warning when a lock is renewed with a longer TTL than the
// recovery pause. A pause of 0s disables that warning.
//
// A new cluster's fencing tokens are higher than those of earlier clusters, unless the clock has been set back.
// If it has, pass the highest token in your databases to init as --token-above.
//
// A remote client never switches to a newly bootstrapped cluster. Once all its addresses answer, its calls fail
// with ErrClusterReplaced. Until then, it assumes an outage and keeps waiting. Lead and schedule.Run return
// that error, and `raftlock cron` exits with 69, so run such programs under a supervisor that restarts them.
//
// # Ephemeral storage
//
// Ephemeral is for a data directory that does not outlive its instance, and an arbiter implies it. The leader
// prefers instances without it as voters, even if they share a zone. The setting also determines what a voter
// does when it shuts down and no instance can replace it:
//
//   - Without Ephemeral, the voter exits immediately and keeps its membership, because it is expected to return
//     with its disk.
//   - With Ephemeral, the voter waits 4 s for a replacement, or half of LeaveTimeout if you have set that, and
//     then leaves the cluster. With default settings, it exits within 8 s if another voter remains.
//
// No data is lost as long as instances shut down gracefully, and one instance remains or starts within
// LeaveTimeout. This covers scaling to one, deleting all pods, and programs that start slowly. A new instance
// must also discover the cluster within that time, which [a stale DNS cache] can prevent.
//
// The last voter, or a voter without a quorum, waits for the full LeaveTimeout. It then logs a warning and
// exits without erasing its log. With an arbiter, a last voter waits only 4 s, and without Join not at
// all, unless it knows of a successor. Remote holders then lose their locks, and the next start waits for those.
//
// # Fixed members
//
// A non-member's Node() is nil, so check IsMember() first. With a policy, a non-member's identity needs an
// entry, and its status page lists locks only for callers that may see all locks.
//
// On SIGTERM or [Member.Close], a member transfers the leadership, and waiters keep their queue positions. The
// command status checks only the members whose addresses you give it. Do not remove a member during an upgrade.
//
// If a non-member forwards a request of the HTTP API, the policy must permit the lock for that non-member, too.
// If you have a policy but no [secret], send HTTP requests only to members. Otherwise the grant belongs to the
// identity of the non-member: other instances answer 421 to its renewal, and a retry elsewhere does not find
// it.
//
// # Growing and shrinking
//
// You can change members under load. Run one member command at a time, and end with an odd number of members.
// The members must allow these commands, through [ServeMembers or --allow-member-changes]. In Go, you can also
// use the methods of Member.Node().
//
// To add n4:
//
//  1. Run `raftlock member add n4 10.0.0.4:7101`, with its peer address.
//  2. [Set up n4] with its own certificate and an empty data directory. Its --initial-cluster must list all
//     current members and n4 itself.
//  3. Wait until `raftlock member list` shows it as a voter. Until it has caught up, it is a learner.
//
// To remove n1, run `raftlock member remove n1`, which also stops it. Disable its service so that systemd does
// not restart it, then delete its data directory. If you added a member but never started it, remove it too,
// because it counts towards [the limit of 24 members].
//
// After each change, update --initial-cluster on all members. You do not need to restart them. With an outdated
// list, a member may refuse its next start, or members that have lost their disks may bootstrap a second
// cluster. Also update your clients' endpoints.
//
// To grow from one member to three:
//
//  1. If n1 has no --initial-cluster, restart it with `--standalone --initial-cluster n1=10.0.0.1:7101` and its
//     peer certificate.
//  2. Add n2 as above, then n3.
//  3. Immediately remove --standalone from the configuration of n1, and list all three members. Otherwise, if
//     n1 loses its disk, it bootstraps a new cluster and grants locks that are already held.
//
// Prefer host names to IP addresses. Members resolve them for every connection, so moving a member needs no
// configuration change.
//
// To change an address, update --initial-cluster on all members. Restart the member that moves, then the
// others, one at a time. The moved member counts as down until the others know the new address. With three
// members, keep the other two up, or keep the old address working meanwhile. A member that is new or was
// disconnected can miss the change until its restart.
//
// # From InitialCluster to Join
//
//  1. If the members run on several machines without TLS, turn TLS on first, as the section Certificates
//     describes. Join requires a secret or certificates between machines. That step restarts all members
//     together, and remote programs need certificates afterwards. Certificate files must follow the rules for
//     Join in that section.
//  2. If you run serve with its default client port, add `--listen-client 127.0.0.1:7001`. With --join and no
//     certificate files, clients use the peer port unless you set a client port.
//  3. Restart the members one at a time with Join instead of InitialCluster. Keep their directories, addresses,
//     TLS and ListenClient. With five members, set Voters to 5.
//  4. Restart the other instances in the same way. Set Ephemeral on those without a persistent volume. Do not
//     run init.
//
// # From Join to InitialCluster
//
// This migration requires downtime. Do not simply empty the data directories, because fencing tokens could go
// backwards: `raftlock init` and a recovery start tokens one day ahead of the clock, whereas fixed members on
// empty directories start them at the current time.
//
//  1. Make a [backup], and stop all instances.
//  2. Run
//     `raftlock restore --from locks.backup --name n1 --initial-cluster n1=…,n2=…,n3=… --data-dir DIR --pause 30s`
//     with an empty directory and your longest TTL. Without a backup, pass --empty instead of --from. For
//     Standalone, pass --alone instead of --initial-cluster.
//  3. Start n1 on that directory, and then the others on empty ones.
//
// # Certificates
//
// With a secret, the raftlock command, and Go programs that have the files of `raftlock cert` in TLSFiles, can
// reach the cluster under any host name. They verify that the server is an instance that has the secret. If
// your program builds its own tls.Config, set its ServerName to instance.raftlock for the same check.
//
// Other programs, such as curl, check the host name. An instance's certificate covers localhost and the hosts
// in its own configuration. Add the name of your Service or load balancer with CertificateHosts, or
// `--certificate-hosts locks.example.com`.
//
// During the last 14 days of a client certificate, or the last fifth of its lifetime if that is shorter, each
// member that the client calls logs a daily warning with the client's name. The member also logs when the
// certificate expires, and when it rejects an expired one. If your own HTTPS server rejects the handshake, only
// that server can log it. [An alert] fires seven days before the expiry.
//
// An open connection keeps its old certificate, so the warnings continue until the program reconnects.
//
// With Join and certificate files, every instance needs a member's certificate. If Join is one DNS name, all
// certificates must have that name. If Join is a list, it must contain the host of every instance, written as
// in its AdvertisePeer and its certificate. Other hosts are refused. To serve remote programs, instances also
// need ClientTLS or ClientTLSFiles. serve then keeps a separate --listen-client.
//
// Use TLS from the start if you can. Members with and without TLS cannot reach each other, and a secret cannot
// be mixed with certificate files. So either change needs a short outage:
//
//  1. Put the certificates, or the secret, on all machines.
//  2. Stop the programs that hold locks, and then all members.
//  3. Start the members with TLS and without --insecure. Keep their data directories.
//  4. Start the programs with their certificates.
//
// An arbiter's record is authenticated with the secret. So after such a change, the members reject it at first.
// [Delete it] while they are stopped, or wait for a takeover.
//
// # The status page
//
// The status page checks the members as [status --cluster] does, from the point of view of one instance, and
// also checks locks and jobs. Its state is down if that instance cannot serve or detects a split brain. It
// shows a warning when:
//
//   - the voters are changing, or a member is down or 1 000 log entries behind;
//   - the cluster is in its [recovery pause];
//   - [the arbiter] is failing, or a takeover may have lost something;
//   - disk writes take longer than 50 ms, or a certificate expires soon;
//   - a lock has expired in the last minute, or [a job has a problem];
//   - holders are [deadlocked];
//   - a queue has 20 waiters, or a waiter has waited for 30 s.
//
// The list of held locks leaves out those that store the state of jobs and [groups]. A search finds more than
// the ten contended locks and events that are shown.
//
// Client IDs that Do, Lead, jobs, groups and mutexes generate for Member.Client() end in @ and the instance's
// name, also through [a wrapper] that embeds the client. The page and top show just that name. An ID from
// WithClientID is shown as it is.
//
// Over HTTP, a holder's name is http- followed by a random suffix. Its identity and address, such as
// `worker at 10.0.0.7`, appear in the caller field of a listing, on the status page, and in `raftlock ls`. The
// member stores the caller and its permits under the reserved metadata keys raftlock_caller and
// raftlock_permits, if your own metadata has at most 30 entries. gRPC interceptors do not see the requests of
// the HTTP API.
//
// With ?format=json, [the status page] returns JSON, in which durations are in seconds.
//
//   - state: ok, warning or down.
//   - mandate_left_seconds: With an arbiter, how long the member's mandate lasts. The page shows it in its
//     header.
//   - instance_names: Maps client IDs to instance names.
//   - history: Has the keys since, until, contended, events, deadlocks and notes.
//
// # Limits of the history
//
// Every instance shows the leader's copy of the history, and says since when it has counted. After a restart, a
// member rebuilds the contention and expiries of [the history] from its log, but not the reasons for expiries,
// or any other event. The page says what is unavailable. With a policy, a caller sees only the locks that it
// may look at, even within a deadlock.
//
//   - Memory of a member: 4 MiB, for any number of locks.
//   - Contention: The 32 locks with the longest total wait in each minute. With more contended locks, the sums
//     are lower bounds. A search finds the top 100 of the hour.
//   - Events: The last 200 expiries of groups' locks, 200 other expiries, 50 forced releases, 50 leader changes
//     and 10 deadlocks. The items of a group that a process lost together share a row.
//   - Current deadlocks: 10 are shown, with 16 holders each. The metric counts all of them.
//   - Nested waits: A client reports a call once it has waited for 3 s, with up to 32 enclosing holds. It
//     reports the oldest 500 pairs of a wait and a hold, and the leader keeps about 2 500.
//
// # Linking
//
// The troubleshooting guide lists [the names that an import registers].
//
// Member.RegisterService serves the lock API on a gRPC server of your own. Its reference has the rules for
// keepalives, limits and the shutdown. Member.RegisterDiagnostics adds [deadlock detection and the history] for
// that server's clients.
//
// If you set GOLANG_PROTOBUF_REGISTRATION_CONFLICT=warn for a file that is registered twice, look-ups of that
// file by its path fail, for example in gRPC reflection. Changing a file's package does not help, because files
// are registered by path.
//
// Importing client is enough to register /debug/requests, for all methods, so Go refuses the pattern "GET /" on
// the default mux. The patterns "GET /{$}" and "/" work. A mux of your own also keeps gRPC's debug pages off
// your port.
//
// Building with `go build -tags grpcnotrace` saves about 5 MB. The tag removes those pages, whose templates
// keep the linker from dropping unused methods. raftlock does not use them.
//
// raftlock is one module, so importing any of its packages raises OpenTelemetry to 1.47, with which otelslog
// 0.19 and otel/sdk/log 0.20 do not compile. It also raises etcd and its raft to 3.7. There, read a field of
// raftpb with its getter, as in entry.GetIndex(), and set it with new(value). If you import only client, which
// does not link raft, you can instead keep the old version: run
// `go mod edit -replace go.etcd.io/raft/v3=go.etcd.io/raft/v3@v3.6.0`. embed and testcluster do not compile
// with it.
//
// # Regions
//
// Run one voter in each of three regions, or place five voters as two, two and one. A call takes about one
// round trip from the leader to the nearest quorum, plus one from the caller to the leader. If you set
// ServeMembers, `raftlock member transfer NAME` moves the leader closer to your callers, until the next
// election. If each lock is used in only one region, a cluster per region is faster. Additional limits apply
// when round trips reach [150 ms between members] or [250 ms to a client].
//
// # The election timeout
//
// The election timeout is [TickInterval multiplied by ElectionTicks]. Followers start an election after one to
// two such timeouts without a message from the leader, or at once if its machine refuses connections.
//
// Start with the defaults, even for distant members. If elections keep occurring, raise the timeout on all
// members to between three and five round trips, and above your usual process freezes and disk writes. That
// slows down a failover, which can take several elections, and during which holders cannot renew. So it also
// raises [the shortest TTL that works].
//
// # Large clusters
//
// The lock table can use an eighth of the memory budget in [Config.Memory], and there can be one waiter per
// 128 KiB. A lock counts as 200 bytes, [plus its names and metadata]. For example, 200 000 held and 100 000
// freed locks of 300 bytes need 86 MiB, so a budget of 768 MiB and a volume of 2 GiB are enough. If you have a
// policy, also raise [its limits]. At a limit, waiters keep their order.
//
// To shard your locks across several clusters, by tenant or by a hash of the name:
//
//   - All programs must choose the same cluster for a given lock. Stop its holders before you change the
//     mapping.
//   - Tokens from different clusters are not comparable. When a lock moves, [reset its stored token].
//   - And, Watch and listings only work within one cluster.
//
// # The log
//
// An instance warns when a member or the leader has been missing for 10 s. Otherwise it logs one line for each
// change of role or leader, and more at the debug level. With OnError, a job or group passes its failures to
// your function instead of the log.
//
// Filter the log on the attribute process, which names a record's writer, because member, instance and leader
// can name another process. For a client from client.Dial, it is the host name. Without Name, it is the host
// name until the instance has opened its data directory.
//
// Audit records have no process, and name their writer in other ways.
//
// Each kind of warning about locks is limited to ten lines a minute. In the next line of that kind, not_logged
// counts the suppressed lines.
//
// An instance that cannot serve gives the reason in its health check. It also logs it: with
// `waiting for a cluster` until it finds a cluster, and after that with `no leader is reachable` if it has no
// leader. A command shows it after `the cluster is not serving`.
//
// In the status page's table of contended locks, the longest wait comes with the number of waits that timed out
// or were cancelled. The longest hold is the longest that made another caller wait. A wait counts in the minute
// in which it ends. Standbys of elections, jobs and groups do not count. The callers of a mutex.Set count as
// one request, which is cancelled if all of them time out. If the holders in a deadlock are scheduled jobs, the
// page's table of jobs shows which ones run on those instances. The leader logs
// `deadlock: holders wait for each other` once. A deadlock that has ended stays in the recent events.
//
// # Rare messages
//
// The troubleshooting guide has the common ones. [Run] returns these errors, and a running member that fails
// also logs `member failed` or `instance failed`:
//
//   - `waiting for DNS to resolve the listen address`: If this persists, check the spelling of the host name in
//     the member's listen address.
//   - `configuration does not fit the cluster`: ErrWrongCluster: the data directory was created with a
//     different member name, cluster name or member list. Correct the configuration.
//   - `data directory is in use`: ErrLocked: another process uses this directory, or [a copy of it]. Give each
//     member its own directory.
//   - `unexpected file … in the log directory`: The member never deletes files that it did not create. Move the
//     file away, and restart the member.
//   - `data directory is not the one this cluster knows`: ErrDiskLost: the directory was replaced, was rolled
//     back to an old copy, or has lost writes. Restart the instance with an empty directory. Do not restart it
//     on the same one, because only the current leader can detect a rollback.
//   - `data directory is corrupt`: ErrCorrupt: check the disk, and restart the instance with an empty
//     directory.
//   - `written by a newer version`: ErrUnknownFormat: run the newer version. A [rollback] is no longer
//     possible.
//
// These come from lock calls:
//
//   - `outcome unknown: the call may have been applied` or `client is not waiting in the queue`: Retry the
//     call. docs/reference/errors.md explains when to reuse the RequestID and when to choose a new one.
//   - `wait queue is full`: Retry later, and [shorten the queue].
//   - `invalid TTL value` or `invalid argument`: Correct the field that the error names.
//   - `client is closed`: Release your locks before you close the client.
//
// These concern the arbiter, or an instance that is joining:
//
//   - `the arbiter is unavailable, and must record a TTL above`: The caller asked for [a long TTL] during an
//     outage of the arbiter. Retry later, or use a shorter TTL.
//   - `this instance has left, so another one must start the cluster`: It has called Leave, or is shutting
//     down. Start an instance that may vote.
//   - `too many locks have a long TTL to record them by name` or
//     `locks have a long TTL, so a takeover would pause all locks`: Nothing is broken yet. Use [long TTLs] for
//     fewer locks, or accept the pause and raise DefaultTTL.
//   - `the arbiter has no room for more records`: A Lease holds only [64 KiB of finished work]. Use shorter
//     periods, fewer jobs, or a SQL arbiter.
//   - `the arbiter's copy of finished work is damaged`: The cluster goes on without it. Check whether jobs have
//     repeated, and pause again those that were paused.
//   - `replaced a foreign record of the arbiter that nobody renewed`: This is expected after
//     [a refresh of the database]. Otherwise find out who has written the row.
//   - `the two instances know different generations`: An instance of another environment has reached this one,
//     and was refused. Just after a takeover, this passes by itself.
//   - `knows of another generation, so the record may come from a backup`: The database was restored while the
//     cluster ran. Wait: the cluster repairs the record, or heals by a takeover.
//   - `the record is unreadable`: If no other program uses it, delete it.
//   - `the record has format … upgrade this instance`: A newer version has written the record. Run that
//     version.
//   - `the arbiter is off`: Finish the rollout, and check that all instances use the same record. If all voters
//     were lost meanwhile, delete the record, and restart the instances.
//   - `the arbiter has no record of this cluster`: The record is missing, and this instance has met a cluster
//     without it. Start the missing voters. If they are gone, stop all instances, wait for your longest TTL,
//     and start them with empty data directories.
//   - `the voters are not ready for this instance`: A membership change is in progress. If this persists, check
//     that the instance's name is unique.
//
// These are warnings of a member:
//
//   - `closing an unidentified connection`: Something opens many connections to the peer port. Find it by the
//     attribute remote.
//   - `peer listener failed`: Restart the member. Until then, it has only its existing connections.
//   - `no replacement was ready in time`: The cluster is one voter short until this instance returns or is
//     replaced. If this repeats, raise LeaveTimeout.
//   - `a lock was released by force: its holder may still be working`: Make sure that the former holder has
//     stopped.
//   - `a waiter was refused: a limit is reached`: A queue or the lock table is full.
//   - `disk write stalled`: Check the device. The member resumes when the write completes.
//   - `out of file descriptors` or `failed to accept a connection`: Raise `ulimit -n`, or find the leak. The
//     member resumes once descriptors are available.
//   - `failed to write a snapshot`: The raft log grows until a snapshot succeeds. Check the free disk space.
//   - `failed to send a snapshot` or `failed to receive a snapshot` or `this member cannot send a snapshot`: A
//     member cannot catch up. It keeps running, and the leader retries. If this repeats, check the network and
//     the disks of both members.
//   - `snapshot file is damaged` or `recovered from an older snapshot and the log`: If the member starts, it
//     has rebuilt its state from the log. Check the disk, or replace the member.
//   - `failed to start a snapshot` or `log compaction failed` or `failed to accept the leader's snapshot` or
//     `raft rejected a proposal` or `panic in a call`: These are internal errors. Report them with the log, and
//     restart the member if they repeat.
//   - `wal: truncating an incomplete last write` or `wal: repairing a record length in the last write`: This is
//     normal after a crash or power failure, and no acknowledged write is lost. Otherwise, check the disk.
//   - `rejected a client connection`: Too many connections are open. Find the client that opens them, or raise
//     `ulimit -n` or RAFTLOCK_MEMORY.
//   - `policy entry will probably never match`: Correct the entry. It is applied exactly as written.
//   - `client TLS handshake failed`: Check that client's certificate.
//   - `failed to reload the policy`: The member keeps using the previous version. Fix the file before the next
//     restart.
//   - `a caller's certificate expires soon` or `a caller's certificate has expired`: [Renew the certificate] of
//     the client that caller names.
//   - `cannot write the audit log`: Audit events go to the regular log instead. Check the disk that holds the
//     audit log.
//
// These are warnings of clients, jobs and groups:
//
//   - `the cluster did not grant the lock`: Lead, an election or a job keeps retrying. [Look up the error].
//   - `cannot read or write the record of a scheduled job`: This instance starts no run until it can. Check the
//     cluster with `raftlock status`.
//   - `clock skew delays a scheduled job`: [Correct the clock] of this instance or of the leader.
//   - `the expression of a scheduled job may not mean what you expect`: Read the warning, and check the due
//     times with `raftlock job next`.
//   - `gocron tick skipped`: This scheduler did not run the tick, and gocron does not repeat it. Fix the error,
//     or check the cluster. See [the limits of the adapters].
//   - `gocron elector stopped`: This instance runs no more jobs. Fix the error, and restart it.
//   - `gocron job did not release its lock`: If the lock was lost, check whether two runs overlapped. Otherwise
//     the release is retried in the background.
//
// These concern the setting Join, or a cluster without an arbiter:
//
//   - `no cluster was found`: Bootstrap a new cluster once. If a cluster already exists, do not: check Join,
//     DNS and the peer port.
//   - `a name in Join does not resolve`: This is logged at once, and may last a few seconds while DNS learns of
//     a new instance. Otherwise check the spelling. In Kubernetes, the headless Service must exist, with
//     `publishNotReadyAddresses: true`.
//   - `none can be bootstrapped yet`: AutoInit needs three instances, and an answer from every address in Join.
//     The message says what is missing.
//   - `no leader … restart voters to restore the quorum`: Start the missing voters, or fix the network. If a
//     StatefulSet starts only one pod, set [podManagementPolicy: Parallel]. If the voters are permanently lost,
//     and you have no arbiter, [recover the cluster].
//   - `a recovery has begun`: Wait for it. If it was interrupted, run `raftlock recover --live` again.
//   - `has not answered`, at the first start: With Join, a cluster is bootstrapped only when each address
//     answers or refuses the connection. Check the network and the secret, or remove that address.
//   - `lock TTL exceeds the recovery pause`: After a new bootstrap, this holder could overlap with the next.
//     Raise InitPause and --pause to your longest TTL.
//   - `split brain: two clusters may grant the same locks`: [Stop one of the clusters].
//   - `shutting down as a voter with ephemeral storage`: An Ephemeral voter shut down before it could leave the
//     cluster. Keep its data directory if you can, because a recovery may need it.
//   - `names no other member`: Set Join, or name all members in InitialCluster. Set Standalone only for a
//     single instance.
//   - `the restore of … did not finish`: Run `raftlock restore` again.
//
// These concern fixed members:
//
//   - `the first start waits for …` or `bootstrap is waiting for another member`: Start the member that the
//     message names, and check its peer address.
//   - `bootstrap is blocked`: Data directories were replaced during the bootstrap. Restore them. Empty all of
//     them only if no member has ever served.
//   - `was given the initial members …`: Give all members the same InitialCluster.
//   - `knows no member … add it there first`: The cluster does not know this member yet. Add it.
//   - `belongs to another cluster …` or `check the peer addresses`: A peer address or a data directory is
//     wrong. Correct it.
//   - `member was removed from the cluster`: ErrRemoved: stop the member, or add it again. If you have just
//     recovered the cluster, see [An old member comes back].
//   - `waiting for the members`: This non-member reaches no member that can serve. Check the quorum, and the
//     members' peer and client ports.
//   - `readmitting a member that lost its data`: Unless you replaced its disk, check that its volume is
//     persistent.
//   - `an instance runs as a non-member while a member is missing` or `a member is missing from the cluster`:
//     InitialCluster does not name that instance. Look for a typo in its Name.
//   - `failed to propose a membership change` or `ignored an invalid membership change`: Run
//     `raftlock member list`, and repeat your change if it is missing.
//   - `data directory is not the one this cluster knows` or `data directory is corrupt`: Mount the correct
//     volume, or [replace the member]. Always replace it if the message says that the disk was rolled back. If
//     a standalone member contacted another cluster by mistake, correct the addresses and restart it.
//
// These concern certificate files:
//
//   - `without TLS only loopback addresses are allowed`: Set [a secret]. Set Insecure only on a trusted
//     network.
//   - `a certificate expires soon` or `a certificate has expired`: [Renew it], or new connections fail.
//   - `cannot use the renewed certificate` or `cannot use the changed CA file`: The member keeps using the
//     previous version. Fix the file before the next restart.
//   - `the old ones stay in use; check their file system`: Reading the certificate files timed out, so renewals
//     are not picked up. Check their volume.
//
// [Linking]: https://github.com/raftlock/raftlock/blob/main/docs/guides/troubleshooting.md#the-program-does-not-build-or-start
// [fixed members]: https://github.com/raftlock/raftlock/blob/main/docs/guides/other-setups.md#fixed-members
// [chooses the voters]: https://github.com/raftlock/raftlock/blob/main/docs/guides/deployment.md#roles
// [bootstraps]: https://github.com/raftlock/raftlock/blob/main/docs/guides/other-setups.md#bootstrap
// [First steps]: https://github.com/raftlock/raftlock/blob/main/docs/guides/first-steps.md
// [a pair]: https://github.com/raftlock/raftlock/blob/main/docs/guides/arbiter.md#takeovers
// [remote programs]: https://github.com/raftlock/raftlock/blob/main/docs/guides/remote.md
// [a stale DNS cache]: https://github.com/raftlock/raftlock/blob/main/contrib/README.md#kubernetes-dns
// [secret]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#the-cluster-secret
// [ServeMembers or --allow-member-changes]: https://github.com/raftlock/raftlock/blob/main/docs/reference/settings.md#security
// [Set up n4]: https://github.com/raftlock/raftlock/blob/main/contrib/README.md#fixed-members-under-systemd
// [the limit of 24 members]: https://pkg.go.dev/github.com/raftlock/raftlock#hdr-Fixed_limits
// [backup]: https://github.com/raftlock/raftlock/blob/main/docs/guides/disasters.md#backups
// [An alert]: https://github.com/raftlock/raftlock/blob/main/docs/guides/monitoring.md#alerts
// [Delete it]: https://github.com/raftlock/raftlock/blob/main/docs/guides/arbiter.md#protect-the-record
// [status --cluster]: https://github.com/raftlock/raftlock/blob/main/docs/guides/operations.md#connect
// [recovery pause]: https://github.com/raftlock/raftlock/blob/main/docs/guides/disasters.md#the-recovery-pause
// [the arbiter]: https://github.com/raftlock/raftlock/blob/main/docs/guides/arbiter.md
// [a job has a problem]: https://github.com/raftlock/raftlock/blob/main/docs/guides/jobs.md#why-did-a-job-not-run
// [deadlocked]: https://github.com/raftlock/raftlock/blob/main/docs/guides/troubleshooting.md#is-this-a-deadlock
// [groups]: https://github.com/raftlock/raftlock/blob/main/docs/guides/groups.md#see-your-groups
// [a wrapper]: https://github.com/raftlock/raftlock/blob/main/docs/guides/locks.md#wrap-the-client
// [the status page]: https://github.com/raftlock/raftlock/blob/main/docs/guides/monitoring.md#the-status-page
// [the history]: https://github.com/raftlock/raftlock/blob/main/docs/guides/monitoring.md#history
// [the names that an import registers]: https://github.com/raftlock/raftlock/blob/main/docs/guides/troubleshooting.md#what-an-import-registers
// [deadlock detection and the history]: https://github.com/raftlock/raftlock/blob/main/docs/guides/monitoring.md#history
// [150 ms between members]: https://pkg.go.dev/github.com/raftlock/raftlock#hdr-Waiters_and_members
// [250 ms to a client]: https://pkg.go.dev/github.com/raftlock/raftlock#hdr-A_holder_can_lose_its_lock
// [TickInterval multiplied by ElectionTicks]: https://github.com/raftlock/raftlock/blob/main/docs/reference/settings.md#the-member
// [the shortest TTL that works]: https://github.com/raftlock/raftlock/blob/main/docs/guides/locks.md#the-shortest-ttl-that-works
// [plus its names and metadata]: https://pkg.go.dev/github.com/raftlock/raftlock#Limits.Bytes
// [its limits]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#limits
// [reset its stored token]: https://github.com/raftlock/raftlock/blob/main/docs/guides/fencing.md#what-fencing-cannot-do
// [a copy of it]: https://pkg.go.dev/github.com/raftlock/raftlock/cmd/raftlock#hdr-After_a_recovery
// [rollback]: https://github.com/raftlock/raftlock/blob/main/docs/guides/operations.md#rollback
// [shorten the queue]: https://github.com/raftlock/raftlock/blob/main/docs/guides/troubleshooting.md#which-lock-is-slow
// [a long TTL]: https://github.com/raftlock/raftlock/blob/main/docs/guides/arbiter.md#long-ttls
// [long TTLs]: https://github.com/raftlock/raftlock/blob/main/docs/guides/arbiter.md#long-ttls
// [64 KiB of finished work]: https://pkg.go.dev/github.com/raftlock/raftlock/arbiter#hdr-Finished_work
// [a refresh of the database]: https://pkg.go.dev/github.com/raftlock/raftlock/arbiter#hdr-Copies_and_outsiders
// [Renew the certificate]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#client-certificates
// [Look up the error]: https://github.com/raftlock/raftlock/blob/main/docs/guides/troubleshooting.md#you-do-not-get-a-lock
// [Correct the clock]: https://pkg.go.dev/github.com/raftlock/raftlock/schedule#hdr-Clock_skew
// [the limits of the adapters]: https://github.com/raftlock/raftlock/blob/main/docs/guides/jobs.md#gocron
// [podManagementPolicy: Parallel]: https://github.com/raftlock/raftlock/blob/main/contrib/README.md#persistent-volumes
// [recover the cluster]: https://github.com/raftlock/raftlock/blob/main/docs/guides/disasters.md#recover-from-a-lost-quorum
// [Stop one of the clusters]: https://github.com/raftlock/raftlock/blob/main/docs/guides/disasters.md#split-brain
// [An old member comes back]: https://github.com/raftlock/raftlock/blob/main/docs/guides/disasters.md#an-old-member-comes-back
// [replace the member]: https://github.com/raftlock/raftlock/blob/main/docs/guides/disasters.md#one-disk-is-lost
// [a secret]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#the-cluster-secret
// [Renew it]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#renew-certificates
package embed
