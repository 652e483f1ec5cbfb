// Package nodehooks is the contract between a raftlock.Node and the package of this module that runs it:
// an instance, embed or testcluster. A node finds nothing by asserting the type of its storage or its transport.
package nodehooks

import (
	"context"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/bootclock"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/storage"
)

// Hooks is all that a node's owner gives it beyond the public settings. The zero value is a fixed member on the real clock.
type Hooks struct {
	// An instance sets these. Its cluster chooses the voters, so its node must not rely on InitialCluster.

	// JoinOnly keeps the node from forming a cluster. Its InitialCluster only says whom to ask for admission.
	JoinOnly bool
	// AddressOf returns where a member is now, or "" if the instance does not know. It must not block.
	AddressOf func(name string) string
	// Standing returns the instance's part of the node's status: its conditions and its warnings, of one moment.
	Standing func() (client.Conditions, []statustext.Note)
	// PassOn is nodebackend.Config.PassOn. The next node may grant a request that it finds in this one's log.
	PassOn func(caller context.Context, key withdrawal.Key, asker uint64)

	// An instance or embed sets these.

	// BadAddress says why Node.AddMember must refuse a peer address, or returns "".
	BadAddress func(addr string) string
	// Opened receives the node's parts. Open calls it once, before the node runs.
	Opened func(Parts)
	// With BootClock, the only voter counts the time for which it was stopped. Stopped receives what the next start
	// needs as its LastStop. It is called before the storage is closed, and only if a lock is held.
	BootClock func() bootclock.Instant
	LastStop  loop.Stop
	Stopped   func(loop.Stop)

	// testcluster sets these.

	// Clock is that of the simulated machine.
	Clock clock.Clock
	// Rest lets the members skip idle virtual time.
	Rest *loop.Rest
	// Leases lets a test end the leases of the holders in this process.
	Leases *callctx.Leases
}

// Parts is what the owner gets of its node.
type Parts struct {
	// Loop runs raft and the lock table. An instance with an arbiter gives it its mandate to lead.
	Loop *loop.Loop
	// Identity returns the IDs of the node and its cluster, which a new node learns when it is admitted.
	Identity func() storage.Identity
	// NewBackend returns a new entry point for lock calls, with retries of its own.
	NewBackend func() *nodebackend.Backend
}
