// Package mutex has mutexes by name, for all processes of a cluster.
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
// A Set also has Lock and Unlock by name. So it is a Locker for certmagic as it is.
//
// [docs/guides/mutex.md] says when to choose what.
//
// [docs/guides/mutex.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/mutex.md
package mutex
