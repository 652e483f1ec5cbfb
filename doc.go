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
// the same identity finds out.
//
// In turn. Who waits for a lock is granted it by priority, then in the order of
// the log; the release that frees a lock grants it, in one commit. A wait keeps
// its place when the leader dies or a connection breaks.
//
// Linearizable reads, from every member.
//
// No side effects. A member never ends the process, panics across the border
// of this package, catches signals, writes to a standard stream, or leaves a
// goroutine behind; there is no global state, so that any number of members may
// share a process. What ends a member shows in Node.Done and Node.Err.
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
// # Where to find what
//
// This package has the lock table, and Node, which connects everything else:
//
//	doc.go           this page
//	node.go          Node: opens, connects and ends a member
//	members.go       add, remove and replace members
//	config.go        Config, with its defaults and limits
//	errors.go        what ends a member
//	transport.go     the contract of the network between members
//	storage.go       names from package storage, the contract of a disk
//	statemachine.go  pure: the lock table; what each command does
//	grants.go        pure: how grants begin and end; shared locks
//	locktree.go      pure: locks by id
//	waitqueue.go     pure: who waits for what, and in which order
//	expiry.go        pure: what ends next
//	crowds.go        pure: correcting many deadlines of one instant early
//	dedup.go         pure: request ids that must not come back
//	quota.go         pure: what each identity has, and may have
//	query.go         pure: one lock, or a page of them
//	snapshot.go      pure: the table's part of a snapshot
//
// Pure files use no clock, no I/O, no goroutine and no configuration. So all members
// that apply the same log have the same table.
//
// The packages in internal replicate the table. Each imports only those below it:
//
//	localclient  the client in process: repeats, results, error details
//	watchlog     which locks have changed lately, for calls that wait for a change
//	peers        streams to and from the other members
//	loop         the goroutine that runs a replica
//	replica      the core: raft, heartbeats, group commit, reads, a disk that hangs
//	observe      counts for the metrics, and log lines about locks and disks
//	bootstrap    identity, handshake, first start
//	raftlog      writes the log
//	frame        what members send to each other
//	failure      why a call was not answered; refusals are worded in client/errors.go
//	fsm          the lock table as an interface
//	snapshot     the format of a snapshot file
//	membership   who belongs to the cluster
//	command      what stands in the log
//	codec        reads and writes fields
//	lifetime     starts and ends goroutines
//
// The others in internal are adapters: walstore is the disk, peerwire the network between
// members, and lockservice the gRPC service for clients. guard checks their permissions,
// callstream carries their calls on one stream, certs reads certificates, and locate finds
// the members for an instance that is a client. recovery makes a cluster from one disk.
// overview and statuspage show a cluster to people.
//
// docs/locktable.md specifies the table. docs/design.md says how it all works.
// docs/guarantees.md names the tests of each promise.
package raftlock
