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
// [docs/guides/recipes.md] is the guide.
//
// # Choosing a set
//
// Without Keep, one use usually waits for one commit, as client.Do does. Use client.Do if a lock is seldom used, or if
// you need read locks, semaphores, priorities or several locks at once. All durations in options must be positive.
//
// At shutdown, Close cancels all waits and all holders' contexts with mutex.ErrClosed, and releases each lock
// when its holder has finished.
//
// If work ignores the cancellation of WithMaxHold, other processes get the lock one TTL later, but callers of
// this set still wait.
//
// # Contention and deadlines
//
// Unlike client.Do, Set.Do needs no WithWait. In an overload, the excess callers get client.ErrTimeout.
//
//   - The status page does not count waits and timeouts inside a set, so an overloaded mutex can look healthy
//     there. Count client.ErrTimeout in your own metrics.
//   - The deadline of Lock covers only the wait, so the set cannot protect the work. If your work has the same
//     deadline, set WithWait [well below it].
//   - Processes take turns, no matter how many callers each has. Without Keep, a turn serves one caller. If
//     other processes hold the lock for a long time, use Keep with a longer WithTurn, or use client.Do.
//
// The calls of a [Set] return [the errors of client.Do], mutex.ErrNotLocked for a lock that the set does not
// hold, and mutex.ErrClosed after Close. Do and Lock wait through an outage, and TryLock does not.
// A wait that ends by a deadline or by mutex.WithWait is ErrTimeout. It
// is also ErrLockHeld if the set has seen the lock in use within the last second. In an outage or an overload,
// most waiting callers get only ErrTimeout, because they share one request. The last one to give up gets that
// request's error, such as ErrOverloaded.
//
// # Lock and Unlock
//
// Prefer Do. Use Lock and Unlock for interfaces that lock by name. Holder returns the context and the token for
// the work:
//
//	ctx, cancel := context.WithCancel(ctx)
//	defer cancel()
//	if err := set.Lock(ctx, name); err != nil {
//		return err
//	}
//	work, token, err := set.Holder(name)
//	if err == nil {
//		err = save(work, token)
//	}
//	if err != nil {
//		cancel() // with Keep, the next caller then gets a new token
//	}
//	return errors.Join(err, set.Unlock(ctx, name))
//
// Call Unlock exactly once after a successful Lock or TryLock. It returns client.ErrLockLost if the lock was
// lost in the meantime.
//
// `TryLock(ctx, name)` returns `false, nil` if the lock is in use. In an outage it returns an error, which can
// take seconds, so give it a deadline.
//
// # Credentials in the context
//
// All callers of a name share one request to the cluster. So a caller can get a grant that was requested with
// another caller's context, and the policy does not check every caller. If your client reads credentials or a
// tenant from the context, use one set for each identity and cluster, and put the tenant into the lock's name.
// See [Set].
//
// # certmagic and tusd
//
// A `*mutex.Set` implements certmagic's Locker and TryLocker. A storage such as FileStorage has its own lock
// methods, so embed only the storage, and forward all three methods to the set:
//
//	type lockedStorage struct {
//		*certmagic.FileStorage
//		locks *mutex.Set
//	}
//
//	func (s lockedStorage) Lock(ctx context.Context, name string) error {
//		return s.locks.Lock(ctx, name)
//	}
//
//	func (s lockedStorage) TryLock(ctx context.Context, name string) (bool, error) {
//		return s.locks.TryLock(ctx, name)
//	}
//
//	func (s lockedStorage) Unlock(ctx context.Context, name string) error {
//		return s.locks.Unlock(ctx, name)
//	}
//
// Then set `certmagic.Default.Storage = lockedStorage{&certmagic.FileStorage{Path: dir}, mutex.New(locks)}`,
// where all instances share dir.
//
// Keep one member and one Set for the life of the process, also if your server reloads its configuration, as
// Caddy does. Only the set that has taken a lock can unlock it, and a certificate may be issued across a
// reload. At shutdown, stop certmagic's work, close the Set, and then close the member.
//
// For tusd v2, get the module github.com/raftlock/raftlock/mutex/tusdlock, and call
// `composer.UseLocker(tusdlock.New(locks, "upload/"))`.
//
// Neither certmagic nor tusd uses a fencing token, so a frozen process can still write late. certmagic
// cannot be told that a lock is lost either. So a process that is cut off from the cluster finishes its
// order, while another may obtain the same certificate.
//
// [docs/guides/recipes.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/recipes.md#hot-locks
// [well below it]: https://github.com/raftlock/raftlock/blob/main/docs/guides/locks.md#timeouts-and-deadlines
// [the errors of client.Do]: https://github.com/raftlock/raftlock/blob/main/docs/reference/errors.md#do-and-hold
package mutex
