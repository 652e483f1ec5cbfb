// Package instance runs one instance of a cluster that chooses its own voters.
//
//	in, err := instance.Open(cfg)
//	locks := in.Client()
//	in.Leave() // lets a successor take its seat
//	err = in.Close()
//
// An instance owns a transport and a disk. While it has a seat, it lends both to a raftlock.Node.
// Each seat begins on an erased disk, under a new raft id.
//
// Every instance reports to the leader, which answers with its view. polls.go decides whom to ask, ask.go
// asks, protocol.go answers, and hear.go takes both in. The leader changes the roster as package autopilot
// says (pilot.go). An instance that finds its name there starts a node (seat.go), and leave.go gives the seat up.
//
// A newcomer finds the others behind Join (lookup.go), or at the last writer of the arbiter's record (environment.go).
// Without Join, address.go chooses the network on which they talk.
//
// A node never forms a cluster by itself. With an arbiter, a takeover does (takeover.go). An operator
// can ask for a bootstrap (bootstrap.go), or for a live recovery (coordinator.go, survivor.go).
//
// An instance never reads or writes the arbiter's record. Its arbitration.Keeper does, and owns all that is known
// of it. arbiter.go has what the keeper may ask of the instance.
//
// One goroutine, run, alone changes the disk and the role. The others share what they learn in knowledge.
//
// route.go gives the first attempt of the host's calls to the node, and all others to the client of package tunnel.
//
// Its tests run whole deployments: see testcluster.Deployment, and tests/join.
package instance
