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
// The package links no module but the standard library, and needs no connection to the cluster.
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
//   - sqlc, sqlx, GORM and pgx: [docs/guides/fencing.md].
//   - A single row, and Redis: [docs/guides/other-stores.md]. Tokens have 16
//     digits. They fit neither a 32-bit column nor a number that Lua prints.
//   - A file: the example named file. The token is stored in the file, which is
//     replaced atomically under a file lock.
//   - An object store with conditional puts (If-Match): the example named
//     objectStore. The SDK must not retry a conditional put, or the change must
//     be idempotent.
//
// [docs/guides/fencing.md] explains what tokens can and cannot do.
//
// # Once and its job
//
//   - If your function fails, the due time is not stored, so the retry runs.
//   - If the transaction ends early, part of the work may have committed. The job gives up on that due time if
//     you return or wrap the error, as after schedule.Permanent. Any other repeat commits that part again.
//   - If the answer to the commit is lost, Once returns ErrOutcomeUnknown. The retry is skipped if the commit
//     had succeeded.
//   - If the job catches up, or you use `raftlock job run`, each due time commits once, in any order. A manual
//     run has the current second as its due time.
//   - If `raftlock job run --due` names a time that has committed, the run succeeds without calling your
//     function. To redo it, delete its row first.
//   - If one run calls Once twice with the same name and due time, as in a loop, the second call returns
//     [ErrSecondCall], and the job gives up on that due time. Give each step its own name, and keep checking
//     the lock's: `fenced.And("shop/report").Once(ctx, "shop/report/totals", …)`. A call that has failed does
//     not count, so you may retry it.
//   - Outside a job, a run is one grant of a lock, one use of a mutex, or one piece of work under Held.Bind.
//     Pass its context, because the uses of a kept mutex share a token. The function of client.Lead, of an
//     election or of group.Spread is no run: with its context, it may call Once for the same due time as
//     often as it likes.
//
// # A transaction that ends early
//
// If the transaction ends before your function returns, Tx returns fence.ErrTxEnded, and Once stores no due
// time. Part of the work may have committed:
//
//   - In PostgreSQL, COMMIT or ROLLBACK ends it, as in pgx.BeginFunc on the connection of RawTx. Earlier
//     statements roll back, because that COMMIT fails. Later statements commit, unfenced.
//   - In MySQL and MariaDB, these end it: COMMIT, ROLLBACK, BEGIN, TRUNCATE, `ANALYZE TABLE`, other DDL,
//     `DROP TABLE` without TEMPORARY, a stored procedure with its own transaction, or an ignored deadlock.
//     Earlier statements commit, except after ROLLBACK or a deadlock. Later statements fail or roll back, as
//     does the DDL itself. Only a further commit by your function can store them.
//   - In SQLite, COMMIT, ROLLBACK, a cancelled write or a full disk ends it. Earlier statements commit only if
//     the cause is COMMIT. Later statements commit, unfenced.
//
// In PostgreSQL, an early COMMIT fails on purpose, with
// `unrecognized configuration parameter "fence: the function must not commit"`. After an ignored error nothing
// commits there: Tx returns your function's error, or ErrTxEnded if that is nil. Your own savepoints are fine.
// In PostgreSQL, Tx keeps a cursor open, so `CLOSE ALL` and `COPY FREEZE` do not work.
// `CREATE INDEX CONCURRENTLY` on any table of the database waits for the fenced transactions that are open, so
// your function must not wait for it.
//
// # Errors
//
// A [DB] returns your function's error, the driver's, fence.ErrInvalidToken for a token that is not positive,
// or one of [ErrStale], [ErrOtherService], [ErrSecondCall], [ErrOutcomeUnknown] and [ErrTxEnded]. The last two
// also match their cause.
// fence.ErrOutcomeUnknown is not the error of package client with this name, and Once is safe to repeat after
// it.
//
// # The manual
//
// [Fencing and your database] covers ent, pgx, migrations, poolers, timeouts, the tables, and two services in one
// table.
//
// [docs/guides/fencing.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/fencing.md
// [docs/guides/other-stores.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/other-stores.md
// [Fencing and your database]: https://github.com/raftlock/raftlock/blob/main/docs/guides/databases.md
package fence
