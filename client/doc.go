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
// network and an embedded member's client give the same guarantees, but [differ in some details].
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
// [differ in some details]: https://github.com/raftlock/raftlock/blob/main/docs/guides/remote.md#how-clients-differ
// [The guide]: https://github.com/raftlock/raftlock/blob/main/docs/guides/remote.md#the-published-api
package client
