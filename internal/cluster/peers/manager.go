package peers

import (
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/loop"
)

// Manager is the transport of a member in a cluster that chooses its voters. Such a member never
// forms a cluster, and its InitialCluster only says whom to ask for its admission.
type Manager interface {
	// Attach is called once, before the member runs.
	Attach(*loop.Loop, *startup.Bootstrap)
	// AddressOf returns where a member is now, or "" if it does not know. It must not block.
	AddressOf(name string) string
}
