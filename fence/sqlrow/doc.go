// Package sqlrow shows a row of a SQL database that remembers the greatest fencing
// token it has seen, and refuses smaller ones. There is nothing to import: the
// recipe for SQLite is in example_test.go. The directory is a module of its
// own, so that who uses raftlock does not depend on a database.
//
// Other stores need other statements, which are in [docs/guides/stores.md]. The tests here read that
// page. With the flag -servers, they start PostgreSQL, MariaDB and Redis, and run it there.
//
// It refuses to delete: with a row its token would be gone, and a stale writer would
// make it anew. Data that is deleted is NULL.
//
// [docs/guides/stores.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/stores.md
package sqlrow
