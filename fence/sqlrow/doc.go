// Package sqlrow shows a row of a SQL database that remembers the greatest fencing
// token it has seen, and refuses smaller ones. There is nothing to import: the
// recipe for SQLite is in example_test.go. The directory is a module of its
// own, so that raftlock does not depend on a database driver.
//
// Other stores need other statements, which are in [docs/guides/stores.md]. The tests here read that
// page. With the flag -servers, they start PostgreSQL, MariaDB and Redis, and run it there.
//
// Never delete such a row: its token would be lost, and a stale writer could create the row
// again. Set its data to NULL instead.
//
// [docs/guides/stores.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/stores.md
package sqlrow
