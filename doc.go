// Package raftlock gives a service its own distributed lock cluster, inside its
// own process: a raft group that replicates a table of locks. On the member that
// leads, taking a lock is a function call and one commit; on the others it is one
// hop more. Package embed opens a member on a disk and a network in one call,
// package testcluster a whole cluster in a unit test; this package is what both
// are made of.
//
// # Work under a lock
//
//	func bill(ctx context.Context, disk raftlock.Storage) error {
//		node, err := raftlock.Open(raftlock.Config{Name: "n1", Storage: disk})
//		if err != nil {
//			return err
//		}
//		defer node.Close()
//		return client.Do(ctx, node.Client(), "invoices", func(ctx context.Context, token int64) error {
//			return writeInvoices(ctx, token) // for as long as ctx lasts; the token goes with every read and write
//		})
//	}
//
// # What it promises
//
// One holder. A lock has at most one holder in the table, unless all its holders asked
// for shares (client.Shared, client.Permits). Every grant has a
// token (Lock.Version), unique and growing over all locks of the cluster, also
// over restarts and changes of the leader; a renewal keeps it.
//
// Never early. A grant ends when it is released, withdrawn, or when its TTL has
// passed since the request that was answered, and not before, whichever members
// die. Time without a leader is added to what a holder has left, never taken.
//
// Nothing acknowledged is lost. A call is answered when its effect is on the
// disks of a majority. A call that was proposed and not answered ends as
// client.ErrOutcomeUnknown, never as a refusal; the same call made again with
// the same RequestID finds out.
//
// In turn. Who waits for a lock is granted it by priority, then in the order of
// the log; the release that frees a lock grants it, in one commit. A wait keeps
// its place when the leader dies or a connection breaks.
//
// Linearizable reads, from every member.
//
// The process stays yours. A member never ends the process, panics across the border
// of this package, catches signals, writes to a standard stream, or leaves a
// goroutine behind; it keeps no global state, so that any number of members may
// share a process. What ends a member shows in Node.Done and Node.Err.
// docs/reference/linking.md lists the names that an import registers globally.
//
// # What it refuses
//
// It does not stop a process that believes in a lock it has lost, as one that
// was suspended does: no lock service can. What the lock protects must remember
// the greatest token it has seen and refuse smaller ones; package fence is that
// half, with recipes for databases, files, HTTP and object stores.
//
// Wall clocks decide nothing, with one exception: the first entry of each term
// carries its leader's wall clock in microseconds, and no token of the term is
// below that. It keeps tokens growing when a cluster is restored from a copy or
// made anew, unless the clock was set back in between.
//
// A member whose data directory is gone, or is another one than its cluster
// knows, has lost the votes it gave, and does not take part (ErrDiskLost). What
// a newer version wrote ends the member before it is applied
// (ErrUnknownFormat). A log that does not read back as it was written is not
// opened (ErrCorrupt), but for the torn end that a crash leaves.
//
// # Structure
//
// This package has the lock table, and Node, which connects it to raft, the disk and the
// network. The table (statemachine*.go and waitqueue.go) uses no clock, no I/O, no goroutine
// and no configuration. So all members that apply the same log have the same table.
//
// docs/internals/locktable.md specifies the table. docs/design.md says how it all works.
// docs/reference/guarantees.md names the tests of each promise.
package raftlock
