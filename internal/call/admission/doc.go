// Package admission bounds the acquires that await their first answer. Each client over the
// network has a Gate, and so has each member, for all its callers.
//
//	place, f := gate.Enter(ctx, patience, closed, ifClosed)
//	if f != nil {
//		return f // nothing was sent
//	}
//	f = acquire(place.Queued)
//	place.Leave(ctx, f)
//
// Without a bound, a burst makes every answer late. All callers with a deadline then give up after
// the cluster has done their work, and their withdrawals add to the load. At a gate, the excess
// waits where giving up costs nothing.
//
// The bound is an adaptive concurrency limit that follows the latency gradient, the delay-based
// method of Netflix's concurrency-limits: new limit = open calls × target time / measured time.
// It starts at 256, and shrinks while answers take more than twice their usual time plus 25 ms.
// Fast answers raise it, and a second without congestion restores it. A call that is queued behind
// a holder does not count. Callers stop waiting at the gate if no call has been answered for 2 s.
//
// Slow answers alone are no overload. They lower the limit only to 64, and the latency at that limit
// becomes the new normal. An overload begins with one of these signs, and ends after a second
// without any, in which no caller was shed:
//
//   - The member's Feedback says that its own gate has a standing queue.
//   - A call has timed out although it had time for a slow answer.
//   - Many calls time out, and none has been answered for a second, or ever.
//
// Only then does the limit fall to the client's share of the member, which counts only clients that
// have sent acquires in about the last quarter of a second. A share can be a single call. Otherwise a
// client just starts no more than four times its share while all open calls are overdue, until the
// next answer. A cancelled call changes nothing, nor does a deadline that is too short for a normal
// answer, as long as other calls are answered.
//
// A latency that varies severalfold looks like congestion. If it also comes close to the deadlines,
// a client that needs more than 64 concurrent calls can shed some that the cluster could have served.
//
// The queue is an adaptive LIFO: callers go in their order, until congestion makes one run out of
// time. Then the newest go first, but every eighth turn goes to the one that has waited longest.
//
// Only acquires wait at a gate. Renewals, releases and withdrawals keep a lock, or free one. An acquire
// that records finished work passes too: it may wait for the arbiter, and would keep its place for a whole outage.
package admission
