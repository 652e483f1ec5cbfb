// Package fence checks fencing tokens at the resource that a lock protects.
//
// A holder can lose its lock without knowing it, because its process was frozen or its write was
// delayed in the network. Only the resource can stop that holder's writes. It stores the highest
// token (Lock.Version) that it has seen, and rejects lower ones.
//
// A [DB] does that for any transaction in PostgreSQL, MySQL, MariaDB or SQLite:
//
//	fenced := fence.NewDB(db, fence.PostgreSQL)
//	err := fenced.CreateTable(ctx) // once
//
//	err = client.Do(ctx, locks, name, func(ctx context.Context, token int64) error {
//		return fenced.Tx(ctx, name, token, func(tx *sql.Tx) error { … })
//	})
//
// [DB.Check] and [CheckPgx] fence a transaction that another library has begun.
//
// A [Guard] does it for a resource that one process owns:
//
//	var guard fence.Guard // one for each process that owns the resource
//
//	func (s *store) save(ctx context.Context, account string, token int64, balance int) error {
//		return guard.Do(ctx, account, token, func() error {
//			return s.write(account, balance, token) // the token is kept with the data
//		})
//	}
//
// The package imports only the standard library, and needs no connection to the cluster.
//
// # Guarantees of a guard
//
// If a token is lower than one that the guard has seen for the same resource, the guard returns
// [ErrStale], and does not start the action. It accepts an equal token, which comes from the same holder.
//
// [Guard.Do] checks the token and runs the action atomically: actions on one resource run one at a
// time. Actions on different resources do not wait for each other.
//
// The guard records a token as soon as it arrives, even if its action fails, because a higher token
// proves that all earlier grants have ended. So make reads through the guard too. After the new
// holder's first read, no earlier holder can write.
//
// The holders of a shared lock or a semaphore have different tokens at the same time. They also
// send Lock.Floor, and the resource calls [Guard.Admit].
//
// # Limits of a guard
//
// A guard is not persistent, so after a restart it would accept a stale token. Store the highest
// token atomically with the data, and pass it to [Guard.Check] at startup. Or compare tokens in the
// store itself, as [DB] and the recipe for files do.
//
// A guard works within one process. If several processes write to the same database, the database
// must compare the tokens.
//
// A guard does not authenticate tokens. A caller that sends a very high number locks out all others
// until [Guard.Forget]. Give access to the resource only to callers that may take the lock.
//
// A guard's memory is unbounded. It needs about 200 bytes for each resource name. If callers choose
// the names, validate them first, or call [Guard.Forget] afterwards. [Guard.Len] counts the names.
//
// # Recipes
//
// The tests run each of these recipes.
//
//   - An HTTP service: [Guard.Handler], and the example with it.
//   - sqlc, sqlx, GORM, pgx, goose, a single row, and Redis: [docs/guides/stores.md]. Tokens have 16
//     digits. They fit neither a 32-bit column nor a number that Lua prints.
//   - A file: the example named file. The token is stored in the file, which is
//     replaced atomically under a file lock.
//   - An object store with conditional puts (If-Match): the example named
//     objectStore. The SDK must not retry a conditional put, or the change must
//     be idempotent.
//
// [docs/guides/fencing.md] explains what tokens can and cannot do.
//
// [docs/guides/stores.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/stores.md
// [docs/guides/fencing.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/fencing.md
package fence
