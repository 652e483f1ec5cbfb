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
// A call that times out lowers it only if it had time for two normal answers, and a cancelled call
// never does. Fast answers raise it, and a second without congestion restores it.
//
// A small client has few answers to learn from. So a member adds Feedback to each: how many clients
// share it, and an explicit congestion notification while its own gate has a standing queue.
//
// The queue is an adaptive LIFO: callers go in their order, until congestion makes one run out of
// time. Then the newest go first, but every eighth turn goes to the one that has waited longest.
//
// Only acquires wait at a gate. Renewals, releases and withdrawals keep a lock, or free one.
package admission
