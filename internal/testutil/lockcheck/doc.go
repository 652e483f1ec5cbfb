// Package lockcheck has the rules of testcluster.CheckLocks. They compare the locks that two pieces
// of work have held, so the two need not overlap in time.
//
// [Rows] looks for lost updates in SQL statements, and [Order] for deadlocks. Neither fails for
// what it does not understand, but Rows lists such writes. Nothing here is safe for concurrent use.
package lockcheck
