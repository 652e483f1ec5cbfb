// Package mutex provides named distributed mutexes, for locks that a process acquires often.
//
//	carts := mutex.New(locks, mutex.Keep(time.Second))
//	defer carts.Close(context.WithoutCancel(ctx))
//
//	err := carts.Do(ctx, "cart/17", func(ctx context.Context, token int64) error {
//		return store.Save(ctx, cart, token)
//	})
//
// The goroutines of a Set queue in their process, so the cluster sees one waiter for
// each name. The mutexes are ordinary locks: they exclude client.Do and raftlock lock.
// With Keep, a lock stays with its process until another one asks for it.
//
// Callers are served first in, first out, with two exceptions that keep an overloaded mutex
// finishing work:
//
//   - If deadlines interrupt the work of two consecutive callers that had to wait, the Set notes
//     how much time they had. Until the queue is empty, a caller of [Set.Do] with less than twice
//     that time left can be overtaken, at most 16 times, by callers that have more but are also
//     close to their deadlines. That margin shrinks with each finished use. Slow work, a long
//     queue, or a single timeout do not cause this.
//   - Behind a wrapper of the client, a caller that inherits another caller's request first
//     verifies the grant with one call. If it times out there, the next turn skips callers with
//     less than twice the duration of that call left.
//
// A Set also has Lock, TryLock and Unlock by name, so it implements certmagic's Locker and TryLocker.
//
// [docs/guides/mutex.md] has the options, and shows how to combine a Set with a certmagic storage.
//
// [docs/guides/mutex.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/mutex.md
package mutex
