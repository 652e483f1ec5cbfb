// Package client takes locks in a raftlock cluster. It has the published API, which is
// [RaftLockClient] with its builder and helpers, and five functions for the usual cases:
//
//   - [Do] runs a function while it holds a lock.
//   - [Hold] takes a lock that you release in another function.
//   - [Once] runs a function on one instance, and remembers its success.
//   - [Lead] runs a function on one instance at a time, and again after it lost the lock.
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
// Every client is a [RaftLockClient]: remote, embedded, or of package testcluster. With the
// published API, you choose the client ID, the TTL and the renewals yourself:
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
// passes the fencing token, which DoWithLock and RunWithLock do not. Likewise, [Hold] is a
// handle and a renewer in one. All of them take the same locks, so you can mix them.
// [The guide] has a program that uses each part.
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
// A call to the cluster fails with a [*ClientError] that wraps one of the Err… values. The loss
// of a lock is [ErrLockLost], and need not be a ClientError. Test an error with errors.Is, never
// with == or by its text. A refused call also returns a result, which says why and when to
// try again. The client does not retry what the cluster has refused.
//
// If a command was sent and no answer came, the error is [ErrOutcomeUnknown]. The command
// may have been applied. Repeat it with the same ClientID and RequestID to find out. Set
// Attempt to 2 in an Acquire. After its context has ended, an Acquire needs a new RequestID.
//
// # Calling Acquire yourself
//
// [RaftLockClient] has the basic calls: Acquire, Renew and Release. With them, you must renew
// in time, and stop the work in time. Give each process its own ClientID ([NewClientID]).
// Use a new RequestID for each call, and keep it for that call's retries. Two callers with the
// same ClientID and RequestID share one grant and do not exclude each other. That holds for
// an empty RequestID, too. Do and Hold take care of all this.
//
// [The guide]: https://github.com/raftlock/raftlock/blob/main/docs/guides/published-api.md
package client
