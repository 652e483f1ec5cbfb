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
//   - sqlc, sqlx, GORM, pgx, a single row, and Redis: [docs/guides/fencing.md]. Tokens have 16
//     digits. They fit neither a 32-bit column nor a number that Lua prints.
//   - A file: the example named file. The token is stored in the file, which is
//     replaced atomically under a file lock.
//   - An object store with conditional puts (If-Match): the example named
//     objectStore. The SDK must not retry a conditional put, or the change must
//     be idempotent.
//
// [docs/guides/fencing.md] explains what tokens can and cannot do.
//
// # SingleCommit
//
// With [SingleCommit], no transaction with a lower token commits while yours is open, nor after yours has
// committed. It saves nothing in four cases:
//
//   - An earlier holder's transaction is still open.
//   - The database is Galera.
//   - In MySQL, the token is the first for its name.
//   - In PostgreSQL, the level is REPEATABLE READ or SERIALIZABLE. If that is your connection's default, also
//     pass WithIsolation, which saves a futile attempt.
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
//   - Outside a job, a run is one grant of a lock. The function of client.Lead, of an election or of
//     group.Spread is no run: with its context, it may call Once for the same due time as often as it likes.
//
// # Two services
//
// The tokens of two clusters cannot be compared. So a name belongs to the service that has stored its token, and
// any other gets [ErrOtherService]. That call stores neither a token nor a run. A service is known by the name
// of its arbiter, which all its instances share, also if its cluster splits. The check takes no further round trip.
//
// The name comes with the holder's context, also through a wrapped client. These callers have none, so they are
// neither refused nor protected, and leave a name with the service that it has:
//
//   - remote clients, and instances without an arbiter, or with a store that tells no name;
//   - calls whose context is not derived from the holder's. After client.Hold, pass Held.Context or Held.Bind.
//
// A name that only such callers have used goes to the first service that stores a new token. To give all names
// to another service, as after a change of the arbiter's name, stop all holders, and run
// `UPDATE raftlock_fences SET token = 0`. In MySQL, [DB.Check] finds the other service only after it has
// written its token in your transaction, so roll back, as after each error of Check.
//
// # ent and pgx
//
// ent begins a transaction for an update, so it needs a driver that stays in the fenced one. entsql is the
// package entgo.io/ent/dialect/sql:
//
//	type entTx struct{ dialect.Driver }
//
//	func (d entTx) Tx(context.Context) (dialect.Tx, error) { return dialect.NopTx(d), nil }
//
// Inside Tx, make the driver, and use your generated client as ent.NewClient(ent.Driver(driver)). Its own
// commits and rollbacks do nothing, so return each error, and do not close it.
//
//	driver := entTx{entsql.NewDriver(dialect.Postgres, entsql.Conn{ExecQuerier: tx})}
//
// With pgx's own API, pass stdlib.OpenDBFromPool(pool) to NewDB, and use RawTx or RawOnce:
//
//	return fenced.RawTx(ctx, "orders", token, func(driverConn any) error {
//		conn := driverConn.(*stdlib.Conn).Conn() // a *pgx.Conn, inside the transaction
//		_, err := conn.CopyFrom(ctx, pgx.Identifier{"orders"}, []string{"n"}, pgx.CopyFromRows([][]any{{17}}))
//		return err
//	})
//
// Do not call conn.Begin, because its commit would end the fenced transaction. If sqlc generates your code for
// pgx, pass conn to its New. For code that needs a pgx.Tx, use [CheckPgx].
//
// # Your own transaction
//
// If [DB.Check] fails, the transaction stays open, and would commit unfenced. In PostgreSQL, Check sets the
// idle timeout for your transaction, so raise that if you do slow work between statements. With GORM, unless
// you set PrepareStmt:
//
//	return orm.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
//		if err := fenced.Check(ctx, tx.Statement.ConnPool.(*sql.Tx), "orders", token); err != nil {
//			return err
//		}
//		return tx.Create(&Order{N: 17}).Error
//	})
//
// Check has the guarantee of SingleCommit, and a higher token waits until your transaction has ended. That is
// weaker than Tx:
//
//   - A new token is stored in your transaction. After a rollback, the old holder can commit again. Call Tx
//     once with an empty function after you take the lock. It commits the token.
//   - In PostgreSQL at REPEATABLE READ and SERIALIZABLE, Check fails for a new token, because your snapshot
//     could miss the old holder's last commit. Call Tx first.
//   - Each caller occupies its connection while it waits for the old holder. In Oracle's MySQL, that session
//     keeps waiting after ctx has ended. Call Tx first.
//   - In MySQL and SQLite, all transactions for the name wait for yours, and Check sets no idle timeout. Keep
//     the transaction short. In MySQL, set wait_timeout on the connection.
//   - In Galera, other nodes see a new token only after your commit. If the old holder commits there first,
//     your commit fails with error 1213. Call Tx first, as above.
//   - Check does not notice an early end, and does not retry after a deadlock or SQLSTATE 40001. Return the
//     errors of your statements, and retry the whole transaction.
//
// # Migrations
//
// A lock alone does not protect a migration. If its holder loses the lock, the next holder runs the same
// migration at the same time.
//
// For SQL files, also turn on your tool's lock in the database. It belongs to the session that migrates, so it
// lasts as long as the migration does. Connect directly, not through PgBouncer. With goose:
//
//	locker, err := lock.NewPostgresSessionLocker(lock.WithLockTimeout(1, 600)) // tries each second, for ten minutes
//	if err != nil {
//		return err
//	}
//	provider, err := goose.NewProvider(goose.DialectPostgres, db, files, goose.WithSessionLocker(locker))
//	if err != nil {
//		return err
//	}
//	_, err = provider.Up(ctx)
//	return err
//
// In PostgreSQL, you can fence migrations in Go instead. Call CreateTable first, because these migrations
// cannot create the tables that fence them. Then run this inside client.Do, [if a migration is missing]:
//
//	// Wait for the previous holder's migration, before goose reads which ones have been applied.
//	if err := fenced.Tx(ctx, "migrations", token, func(*sql.Tx) error { return nil }); err != nil {
//		return err
//	}
//	up := &goose.GoFunc{RunTx: func(ctx context.Context, tx *sql.Tx) error {
//		if err := fenced.Check(ctx, tx, "migrations", token); err != nil {
//			return err
//		}
//		return splitNames(ctx, tx)
//	}}
//	provider, err := goose.NewProvider(goose.DialectPostgres, db, nil, goose.WithGoMigrations(goose.NewGoMigration(1, up, nil)))
//	if err != nil {
//		return err
//	}
//	_, err = provider.Up(ctx)
//	return err
//
// MySQL commits at each DDL statement, so a token cannot fence its schema changes. Use a tool that holds
// GET_LOCK in the session that migrates.
//
// # Proxies and database clusters
//
//   - PgBouncer in transaction mode: Turn off the driver's prepared statements: default_query_exec_mode=exec
//     for pgx, or binary_parameters=yes for lib/pq. With the defaults, most calls of fence.DB fail.
//   - A wrapper around a PostgreSQL driver: If it does not pass on ExecContext, Tx and Once cannot send several
//     statements in one call, and need more round trips.
//   - RDS Proxy for PostgreSQL: Tx and Once declare a cursor, to stop an early commit. Expect the proxy to pin
//     those sessions, so that it no longer shares their connections. Check declares none. We have not tested
//     the proxy.
//   - MySQL's driver with rejectReadOnly=true, as for Aurora: After an early end, the driver closes the
//     connection at the next write. Once still returns ErrTxEnded if work has committed, but Tx returns only
//     the driver's error.
//   - MariaDB Galera: Any node may write. The transactions for one name take turns on a node, and conflict
//     between nodes. An overtaken holder gets error 1213, and ErrStale when it retries.
//   - A tracer, or a log of statements: fence passes lock names as arguments, so the text that tracers export
//     has none. The server's log has them if it records arguments, or if the driver puts those into the text,
//     as bun's does, pgx with simple_protocol, and MySQL's with interpolateParams.
//   - Logical replication: [Create the tables on the subscriber first].
//   - TiDB: Fencing is unsafe. TiDB refuses the shared lock, and suggests tidb_enable_noop_functions. With that
//     setting it takes no lock, so stale holders can commit.
//   - YugabyteDB: Untested, so do not rely on fencing there. It can report READ COMMITTED while a transaction
//     keeps one snapshot, which can hide the previous holder's last commit.
//   - Other databases with several writers: Untested, so do not rely on fencing there. That includes MySQL
//     Group Replication with several primaries, Percona XtraDB Cluster, NDB, Vitess, CockroachDB, and
//     PostgreSQL with bidirectional replication.
//
// # Timeouts and connections
//
// The [idle timeout] ends the transactions of a frozen holder. Those that wait for each other time out one
// after another. A shorter timeout of the connection stays in effect.
//
//   - PostgreSQL: Tx sets idle_in_transaction_session_timeout and tcp_user_timeout, for the transaction only. A
//     holder that freezes in a large result is ended only over TCP, and from PostgreSQL 12. For other cases,
//     such as a long statement or `COPY FROM`, set transaction_timeout (PostgreSQL 17), or call
//     pg_terminate_backend.
//   - MySQL, MariaDB: Tx sets wait_timeout, net_read_timeout and net_write_timeout. It also lowers
//     innodb_lock_wait_timeout to the deadline of ctx. Afterwards, it restores the values or closes the
//     connection. Keep innodb_lock_wait_timeout above the idle timeout, or the new holder's Tx fails first.
//     MariaDB's idle_transaction_timeout takes precedence if you set it. KILL ends a long statement.
//   - SQLite: Tx sets nothing, because it has no such timeout. Kill the frozen process. Until then, other
//     writers fail after busy_timeout.
//
// A fence.DB limits how many connections wait for an earlier holder. With stdlib.OpenDBFromPool, call
// SetMaxOpenConns with the size of pgx's pool.
//
// In the recipe for files, a holder that freezes inside the file lock blocks the next one until you kill it.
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
// # Tables
//
// For a migration tool, `fence.Schema(dialect, options...)` returns the statements of CreateTable as text. You
// can also copy them from the files for PostgreSQL (fence/testdata/tables-version1/postgresql-closed.sql),
// MySQL (fence/testdata/tables-version1/mysql.sql) or SQLite (fence/testdata/tables-version1/sqlite.sql). Each
// is one line with one semicolon, so goose needs no StatementBegin.
//
// In PostgreSQL, a table name without a schema follows the search_path. An empty table accepts any token, so
// fence returns an error that names both schemas if a changed path may have hidden the real one. That is the
// case if the role may read another table of that name, and:
//
//   - that table is also on the search_path,
//   - CreateTable would create a second one, or
//   - that table has had rows, and the selected one has not.
//
// Then name the schema, as in fence.WithTable("staging.raftlock_fences"). Do that from the start if each
// environment or tenant has a schema, and they share a role. A DB checks this in CreateTable, and before its
// first transaction. If it finds only one table, it keeps using that one, whatever the path becomes.
//
// In MySQL, give WithTable a schema if your function runs USE. Your service needs only SELECT, INSERT and
// UPDATE on both tables, even if it calls CreateTable. The clean-ups below also need DELETE. In PostgreSQL,
// CreateTable and the script revoke what default privileges grant on a new table to anon, anonymous,
// web_anon and authenticated, as which an HTTP API runs its visitors' requests. If you call Check in a
// transaction that runs as one of those, call it before you set that role. There are two tables:
//
//   - raftlock_fences has the highest token of each name. Names have up to 256 bytes, and differ by case and by
//     trailing spaces. You may delete a row when every process that has held this lock has exited, or when the
//     data that it protects is gone for good. Without the row, any token is accepted. A name's service is in a
//     second row, with a negative token. That row's name is raftlock:service: and the first 32 hexadecimal digits
//     of the name's SHA-256. If you delete it, the next token stores it again.
//   - The table with the suffix _runs has each name and due time that Once has committed, in nanoseconds since
//     1970. You may delete a row when that due time can no longer be retried, caught up or run manually.
//     Without the row, it can commit again.
//
// Rows with a negative due are only locks, and you may delete them at any time. MySQL has one for each name.
// raftlock deletes nothing itself. In PostgreSQL and SQLite, this keeps 90 days of runs:
//
//	cutoff := time.Now().AddDate(0, 0, -90).UnixNano()
//	_, err := db.ExecContext(ctx, "DELETE FROM raftlock_fences_runs WHERE due < $1", cutoff)
//
// In MySQL, that statement would block other names while any job runs. Delete the runs of one job at a time, at
// READ COMMITTED:
//
//	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
//	if err != nil {
//		return err
//	}
//	defer tx.Rollback()
//	if _, err := tx.ExecContext(ctx, "DELETE FROM raftlock_fences_runs WHERE name = ? AND due BETWEEN 0 AND ?", name, cutoff); err != nil {
//		return err
//	}
//	return tx.Commit()
//
// The token table only grows, by about 200 bytes for each name, and as much for its service. To shrink it, take any lock and note its token.
// Then restart all processes that take locks, so that none has a lower one. Select the names with a lower
// token, and run `DELETE FROM raftlock_fences WHERE name = $1 AND token < $2` for each.
//
// # Errors
//
// A [DB] returns your function's error, the driver's, fence.ErrInvalidToken for a token that is not positive,
// or one of [ErrStale], [ErrOtherService], [ErrSecondCall], [ErrOutcomeUnknown] and [ErrTxEnded]. The last two
// also match their cause.
// fence.ErrOutcomeUnknown is not the error of package client with this name, and Once is safe to repeat after
// it.
//
// [docs/guides/fencing.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/fencing.md
// [if a migration is missing]: https://github.com/raftlock/raftlock/blob/main/docs/guides/locks.md#a-database-migration-at-startup
// [Create the tables on the subscriber first]: https://github.com/raftlock/raftlock/blob/main/docs/guides/arbiter.md#what-the-databases-owner-should-know
// [idle timeout]: https://github.com/raftlock/raftlock/blob/main/docs/guides/fencing.md#frozen-holders
package fence
