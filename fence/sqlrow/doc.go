// Package sqlrow tests fence.DB and the code of [docs/guides/stores.md] against real databases.
// There is nothing to import. It is a separate module, so that raftlock does not depend on a database driver.
//
// The tests use SQLite in process. With the flag -servers, they also start PostgreSQL, PgBouncer, MariaDB and Redis.
//
// [docs/guides/stores.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/stores.md
package sqlrow
