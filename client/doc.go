// Package client acquires locks in a raftlock cluster. Five functions cover the usual cases:
//
//   - [Do] runs a function while it holds a lock.
//   - [Hold] takes a lock that you release in another function.
//   - [Once] runs a function on one instance, and remembers its success.
//   - [Lead] runs a function on one instance at a time, and again after an error or a lost lock.
//   - [Dial] connects to a cluster. If your program embeds a member, use its Client instead.
//
// To run a job at set times, use [github.com/raftlock/raftlock/schedule.Run]. To run the
// cluster inside your service, use [github.com/raftlock/raftlock/embed].
//
// This takes a lock:
//
//	err = client.Do(context.Background(), c, "invoices", func(_ context.Context, token int64) error {
//		fmt.Println("held under a token:", token > 0)
//		return nil
//	})
//
// Do waits for the lock, renews it, and releases it when the function returns. If the lock
// is lost, Do cancels the function's context before another holder can get the lock. Real
// work must stop then. That cannot stop a frozen process, or a write that is already sent.
// So send the token with every read and write, and check it in your store: see
// [github.com/raftlock/raftlock/fence].
//
// The options are [WithTTL], [WithWait], [NoWait], [WithMaxHold], [WithPriority], [WithMetadata]
// and [WithClientID]. [And] takes several locks, [Shared] a read lock, and [Permits] a semaphore.
// [Locks] lists locks, and [Watch] reports changes of their holders. [Wanted] tells a holder that
// another caller waits. For hot locks, see [github.com/raftlock/raftlock/mutex].
//
// # The published API
//
// The published API is the low-level API: [RaftLockClient] with its builder and helpers. Remote,
// embedded and testcluster clients all implement it. With it, you choose the client ID, the TTL and
// the renewals yourself:
//
//   - [NewRaftLockClient] and [NewRaftLockClientBuilder] connect to a cluster.
//   - [DoWithLock] tries a lock once, and runs a function for at most one TTL.
//   - [RunWithLock] waits for a lock, and renews it while a function runs.
//   - [NewLockHandle] keeps the state of one lock, and [NewAutoRenewer] renews it.
//   - [NewAdminClient] reads the status and the health of members.
//   - [NewAdvancedClient] joins and leaves queues, and has the client's metrics.
//   - [NewLockHandleFunc], [NewAutoRenewerFunc] and [WithClock] let tests replace handles,
//     renewers and time.
//
// [Do] is simpler if your work is one function. It chooses the IDs and the renewal interval, and
// passes the fencing token as an argument. Likewise, [Hold] combines a handle and a renewer. All of
// them use the same locks, so you can mix them. [The guide] has a program that uses each part.
//
// The interfaces never get another method, so your mocks keep compiling. A client over the
// network and an embedded member's client behave the same.
//
// # Guarantees
//
// A lock has at most one holder, unless all its holders use Shared or Permits. A grant never
// expires before its TTL has passed. Its Version is the fencing token, which is unique and
// increases across all locks of the cluster.
//
// # Errors
//
// A call to the cluster fails with a [*ClientError] that wraps one of the Err… values. A lost lock
// is reported as [ErrLockLost], which is not always inside a ClientError. Test errors with
// errors.Is, never with == or by their text. A rejected call also returns a result, with the reason
// and a suggested backoff. The client does not retry calls that the cluster has rejected.
//
// If a request was sent and no response arrived, the error wraps [ErrOutcomeUnknown], and the
// request may have been applied. To find out, retry it with the same ClientID and RequestID. For an
// Acquire, also set Attempt to 2. An Acquire whose context has ended needs a new RequestID.
//
// # Calling Acquire yourself
//
// [RaftLockClient] has the basic calls: Acquire, Renew and Release. With them, you must renew
// in time, and stop the work in time. Give each process its own ClientID ([NewClientID]).
// Use a new RequestID for each call, and keep it for that call's retries. Two callers with the
// same ClientID and RequestID share one grant and do not exclude each other. That holds for
// an empty RequestID, too. Do and Hold take care of all this.
//
// # The admin and advanced clients
//
// The builder's BuildAdmin returns a client with GetStatus and Health, which describe the member that answers,
// and GetBackoffAdvice, which says when to try a held lock again. BuildAdvanced returns one with EnqueueWaiter
// and CancelWait, which join and leave a queue without blocking. It also has GetLeaderAddress, IsConnected,
// GetMetrics and SetRetryPolicy, which inspect and adjust that client.
//
// EnqueueWaiter takes a free lock at once. An Acquire with the same ClientID and no RequestID returns that
// grant. Each client that you build has its own connections and metrics. Dial returns one client with all three
// interfaces. A client connects at its first call, and finds the leader.
//
// # Proxies and load balancers
//
// A client can use the one address of a TCP load balancer, a Kubernetes ClusterIP or a gRPC proxy.
//
//   - If clients cannot reach the members directly, set AdvertiseClient to that address on each member.
//   - Avoid [short TTLs]. If a member freezes, a client waits 2 s, [or sometimes longer], before it moves its
//     calls to new connections.
//   - Disable retries in the proxy. A duplicate Acquire that arrives after the release blocks the lock for one
//     TTL.
//   - If you have [a policy], use a TCP load balancer. A proxy that terminates TLS hides the client's identity.
//   - Do not let the proxy count an idle timeout as a failure of the member. A call that waits for a lock sends
//     no data, so nginx, for example, ends it after 60 s. The client then retries it.
//
// If the client sees a Server or Via response header, it avoids idle timeouts by resending waiting calls every
// 25 s. Waiters keep their queue positions. Configure nginx like this:
//
//	upstream raftlock { server 10.0.0.1:7001 max_fails=0; server 10.0.0.2:7001 max_fails=0; server 10.0.0.3:7001 max_fails=0; }
//	server { listen 7001 http2; location / { grpc_pass grpc://raftlock; } }
//
// Without max_fails=0, nginx avoids a member for 10 s after a timeout or restart, and waiters can lose their
// positions in a rollout. If one client has more than 128 waiters, raise http2_max_concurrent_streams.
//
// If the cluster has Join, [remote programs] dial the name in it. A non-member checks the caller against its
// own policy, then forwards lock calls with the caller's identity, permissions and limits. Calls that list or
// change members are not forwarded, so send them to a voter.
//
// Any caller that the policy accepts can learn the voters' addresses. The Go client only uses those that it can
// connect to, so it also works behind a load balancer or a port-forward. A program that starts while DNS lists
// only deleted instances has to wait until DNS is updated.
//
// # Overload
//
//   - A caller with a deadline or WithWait gets the lock, or a timeout error that also matches
//     client.ErrOverloaded. Such a call has had no effect. With a very short deadline or on a busy host, most
//     callers may get a plain timeout instead.
//   - A caller without a deadline waits longer. With NoWait, RequestTimeout still applies.
//   - An HTTP caller waits until it disconnects or gets [a 503].
//   - Once callers time out, the newest are served first, because they have the most time left.
//
// If shedding alone saturates the CPU of a member or client, grants can still stop, especially over HTTP. In
// that case, rate-limit requests before they reach your handlers. If you have hundreds of clients, let each
// make one call at startup, because it learns its share of the cluster only from a response. If thousands of
// callers contend for one lock, queue them with [package mutex].
//
// # Deadlock detection
//
// The leader detects deadlocks across processes, under Do, Hold, Lead, jobs, Spread and mutex. A long queue is
// never reported as a deadlock. Neither is a wait for a permit that a holder outside the cycle can release.
// These cycles are not detected:
//
//   - The inner call does not use the context of the outer work. With Hold, that is Held.Context, and with
//     mutex.Set.Lock, it is the context from Holder.
//   - One caller waits behind another caller of the same mutex.Set.
//   - The cycle passes through anything else, such as an HTTP request, a channel, a database lock or a second
//     cluster.
//   - A caller polls with NoWait or TryLock, or uses the HTTP API or `raftlock lock`.
//   - A wrapper of the client changes client IDs, or one client makes calls for several identities.
//   - The cycle exceeds [the limits of the history].
//
// [The guide]: https://github.com/raftlock/raftlock/blob/main/docs/guides/remote.md#the-published-api
// [short TTLs]: https://github.com/raftlock/raftlock/blob/main/docs/guides/locks.md#the-shortest-ttl-that-works
// [or sometimes longer]: https://pkg.go.dev/github.com/raftlock/raftlock#hdr-A_holder_can_lose_its_lock
// [a policy]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md#permissions
// [remote programs]: https://github.com/raftlock/raftlock/blob/main/docs/guides/remote.md
// [a 503]: https://github.com/raftlock/raftlock/blob/main/docs/guides/http.md#errors
// [package mutex]: https://github.com/raftlock/raftlock/blob/main/docs/guides/locks.md#hot-locks
// [the limits of the history]: https://pkg.go.dev/github.com/raftlock/raftlock/embed#hdr-Limits_of_the_history
package client
