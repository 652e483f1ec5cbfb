// Package locktable has no code. It specifies the state machine that turns the raft log into the lock table.
// Both the implementation (statemachine.go in the root package) and its test model (twin_test.go) follow it.
// Read the top of statemachine.go first: it describes the life of a lock, and this page has the exact rules.
//
// An example with a TTL of 30 s, in which each line is one log entry:
//
//	stamp  command                    result
//	0 s    Acquire by A               A holds the lock with token 1, until 30 s.
//	5 s    Acquire by B, with wait    B is the first waiter.
//	10 s   Renew by A                 A holds the lock until 40 s.
//	40 s   none                       A's grant expires. B holds the lock with token 2, until 70 s.
//
// An entry's stamp is its timestamp in [cluster time], which the leader sets. An end is an expiry time. A grant's
// version is its fencing token.
//
// A rule that is marked [2] or [5] applies only to entries of that format or a later one, so that replaying an
// old log still builds the same table.
//
// # State
//
//   - Counters: `time` is the last stamp, `token` the last token, and `seq` the last number of a waiter or claim.
//     `freeCount` is how often a grant has ended without promoting a waiter.
//
//   - Grant: client, request, version (its token), end (its expiry time), metadata, flags.
//
//   - Free lock: its last token, and when it was freed.
//
//   - Waiter: client, request, number, claim, priority, ttl, timeout end, detach end, metadata, flags.
//
//   - Remembered request: lock, client, request, end, and the rejection. It belongs to a call that has finished,
//     and keeps a late retry of that call from taking the lock.
//
// Grants and waiters can have these flags:
//
//   - `retried`: The call had several attempts, so another may still arrive.
//
//   - `unclaimed`: The grant's caller is disconnected. The grant ends soon, unless that caller returns.
//
//   - `in doubt`: [5] A recovery has kept the grant from a log that may lack its end. Results show its request
//     as `recovered-` and its token.
//
//   - `one call`: At most one call has learned of the grant. Only such a grant can be shortened when its
//     caller disconnects, because no other call relies on the original end.
//
//   - `enqueued`: The waiter was added by Enqueue, and needs no open call.
//
//   - `new term`: A leader change detached the waiter.
//
// The rules use these terms:
//
//   - A caller is (client, request). It has at most one waiter in each lock's queue.
//
//   - A queue is ordered by higher priority, then by smaller number. Numbers and claims come from the counter
//     `seq`. A claim identifies a waiter's newest call, so that the waiter is not detached when an older call
//     ends.
//
//   - A waiter times out at its timeout end. If it is detached, it lapses at its detach end, because its caller
//     has not reconnected. The earlier of the two applies, and a tie is a timeout.
//
//   - A waiter is attached while a call waits for it, and detached when that call is lost. Attaching it again
//     clears `new term`.
//
//   - Durations count from the entry's stamp, and saturate at `never`.
//
//   - `modified` is the wall clock of the last grant, renewal, freeing or change of the end.
//
//   - A lock counts 200 bytes, a waiter 400, a metadata pair 48. Add the lengths of lock, client and request,
//     or of key and value.
//
//   - Clients with the same text before :: share a quota (format 3). It limits three totals: grants plus
//     waiters, waiters alone, and bytes. The quota is checked after the table-wide limits that the entry
//     carries (its bounds), and causes the same rejections. Promoting a waiter ignores both.
//
// # Applying an entry
//
//  1. Set `prev` = `time`. Then stamp = `time` = max(entry's stamp, prev).
//  2. The first entry of a term raises `token` to the entry's token floor, if that is between 0 and 2^52. It
//     detaches each attached waiter that is not `enqueued`, with a detach end of stamp + 10 s, and [2] marks it
//     `new term`.
//  3. Apply the commands in order. Before each, settle its lock, even if the command is then rejected.
//  4. Sweep.
//
// To settle a lock is to expire what was due when a command reached the leader.
// Let `due` = max(min(the command's arrival, stamp), prev). While the lock's end ≤ due, free it. A
// waiter whose end ≤ due is overdue: when its turn comes, it times out or lapses. Other waiters are not
// touched.
//
// Sweep expires everything whose end ≤ stamp, including records that the sweep itself has changed. The order is
// (end, kind, lock, number or client and request). The kinds are, in order: grants, timeouts, detachments, free
// locks, remembered requests. Process at most 1 000 records of the first three kinds. If more are due, stop and
// set `more`, so that the leader proposes another entry.
//
// # Steps
//
// Free a lock. Remember the grant's request if it is `retried`, [2] unless it expired while `unclaimed` or
// `one call`: that caller must get the lock when it returns. Promote the first waiter. If there is none, list
// the lock as free for 60 s, with its last token. If more than 100 000 locks are free, forget the one that was
// freed first.
//
// Promote. The waiter gets a grant with a new token, and its own ttl, metadata and `retried`.
//
//   - If it is detached, the grant is `unclaimed`, and ends at the claim deadline. That is the detach end.
//     [2] For `new term`, it is 8 s earlier, so 2 s after the leader change.
//   - [2] If claim deadline ≤ stamp, the waiter lapses instead.
//   - [2] The grant is `one call` if the waiter is `one call` and is neither detached nor `enqueued`.
//
// Time out. The waiter leaves. Remember its request if it is `retried`, [2] with TIMEOUT. A lapse is not
// remembered.
//
// Remember (lock, client, request) for 60 s, replacing an earlier record. [2] For a rejection, also store its
// code and limit. If more than 100 000 requests are remembered, drop the one with the smallest (end, lock,
// client, request).
//
// Events (granted, timed out, cancelled) and results show the lock after their whole step.
//
// # Shares
//
// A share is a grant with a weight and a limit. A lock's grants are ordered by token. Requesting a share
// requires format 3 or later. Once a share exists, these rules apply to entries of every format.
//
//   - Valid. A share needs a request, and 1 ≤ weight < limit.
//   - Fits. Any request fits a lock without grants. A share also fits a lock that has fewer than 10 000 shares,
//     if all weights total at most the smallest limit, its own included.
//   - Promote shares when a grant ends, a waiter leaves, or a priority changes. While the lock is free or shared, an
//     overdue first waiter leaves, and one that fits is promoted. If a grant ends without a promotion,
//     `freeCount` grows, so that `token` + `freeCount` grows with each change of holders.
//   - Settle ends the first grant while it is overdue, then the one that the command names. Other shares end in
//     the sweep.
//   - Sweep. A grant's number is its token. Towards the sweep's limit, an expiry counts once for each promotion
//     that it causes, and at least once.
//   - Acquire. After case 3, grant a share that fits, unless a waiter has the same or a higher priority. Each
//     further grant counts as a lock in the bounds. A repeated request keeps its weight and limit.
//   - Release and Renew without a matching grant get VERSION_MISMATCH if the first grant is this client's,
//     otherwise NOT_LOCK_OWNER. Releasing another client's token gets NOT_LOCK_OWNER, showing that grant.
//   - Enqueue always requests an exclusive grant, and returns the queue position after any promotions.
//   - Results of Acquire, Renew and a promotion show their own grant, with the first grant's token as floor.
//     All others show the first grant.
//   - Reads skip overdue grants. A free lock has the version of the grant that ends last.
//
// # Commands
//
// An invalid command returns INVALID_ARGUMENT, and does not settle its lock. A rejection never adds a lock. A
// rejection at a limit carries the value of that limit. Fields that a rule does not name stay as they are.
//
// # Acquire
//
// A plain call has no request ID. A retry has a request and attempt > 1, and marks its grant or waiter `retried`.
// The first case that matches applies:
//
//  1. The request is remembered. Answer its code and limit, or else NOT_WAITING. Nothing changes.
//  2. This caller holds the lock. Answer the same grant. If it is `in doubt`, replace it with a `retried`
//     grant that has the next token, and end = max(end, stamp + ttl). If it is `unclaimed`, clear that, end =
//     stamp + ttl, and [2] set `one call`. Otherwise clear `one call`. A plain call sets end = max(end,
//     stamp + ttl).
//  3. This caller waits. Without `wait`: LOCK_HELD, and nothing changes. With `wait`, the waiter gets a new
//     claim, and is attached. [2] Set `one call` if it was detached. Otherwise clear it. A plain call with
//     attempt ≤ 1 sets timeout end = max(timeout end, stamp + timeout).
//  4. Another holds it, without `wait`. LOCK_HELD.
//  5. Another holds it, with `wait`. Return WAIT_QUEUE_FULL if the lock's queue is at its bound. Return
//     RATE_LIMITED if the table is at its bound of waiters, or [2] of bytes. Otherwise add a waiter, with
//     number = claim, [2] as `one call`.
//  6. The lock is free or unknown. Return RATE_LIMITED [2] if the table is at its bound of bytes. Also return
//     it if the lock is unknown and the table is at its bound of locks, which includes free ones. Otherwise
//     grant it with the next token, [2] as `one call`.
//
// In cases 4 to 6, a rejected retry is remembered. For a `one call` grant, the claim in a result or event is its
// version.
//
// # Release and Renew
//
// Both identify the grant by client and version, not by request. The rejections are, in order: LOCK_NOT_FOUND,
// LOCK_NOT_HELD, NOT_LOCK_OWNER, VERSION_MISMATCH. Release frees the lock. Renew answers LOCK_NOT_HELD for a
// grant `in doubt`, and leaves it as it is. Otherwise it sets end = max(end, stamp + ttl), and clears
// `unclaimed` and `one call`.
//
// # Enqueue
//
// The caller is (client, ""). Enqueue never sets `one call`, because its caller learns of the grant by a
// read.
//
//  1. This caller holds the lock. LOCK_HELD. Clear `one call`, and [2] `unclaimed`.
//  2. This caller waits. Replace priority, version, claim and timeout end. The waiter becomes attached and
//     `enqueued`, and loses `one call`.
//  3. Otherwise, follow cases 5 and 6 of Acquire. A new waiter is `enqueued`.
//
// # Leaving
//
//   - Cancel removes the waiter (client, ""), or answers NOT_WAITING. A version other than 0 or the waiter's is
//     VERSION_MISMATCH.
//   - Withdraw removes the caller's waiter, or frees its grant. It remembers the request. A sender ID
//     (format 4, with a request) identifies the client object that sent a command. If the withdrawal has one that
//     differs from the grant's, the grant only becomes `retried`, because another client may rely on it. A waiter
//     or grant keeps the sender ID of its first Acquire, until a later Acquire has another one, or none.
//   - Abandon removes the waiter (client, ""), if it has this claim and is not `enqueued`.
//   - Detach detaches the caller's waiter, if it has this claim, is attached and is not `enqueued`. Its detach
//     end is stamp + 2 s. [2] If the command names the version of the caller's `one call` grant, that grant
//     becomes `unclaimed` instead of `one call`, with end = min(end, stamp + 2 s).
//
// The last three always answer OK.
//
// [cluster time]: https://github.com/raftlock/raftlock/blob/main/docs/design.md#why-no-lock-expires-early
package locktable
