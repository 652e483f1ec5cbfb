// Package mutex has named distributed mutexes, for locks that a process takes often.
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
// Callers are served first in, first out. That changes only when deadlines have interrupted the work
// of two callers in a row that had to wait. A caller of Do with less than twice their time left can then
// be passed, at most 16 times, until the backlog is gone. Slow work, a long queue, or a single
// timeout do not change the order.
//
// A Set also has Lock, TryLock and Unlock by name, so it implements certmagic's Locker and TryLocker.
//
// [docs/guides/mutex.md] has the options, and shows how to combine a Set with a certmagic storage.
//
// [docs/guides/mutex.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/mutex.md
package mutex
