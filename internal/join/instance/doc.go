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
// Every instance reports to the leader, which answers with its view (polls.go, contacts.go).
// Package protocol has the messages. The leader
// changes the roster as package autopilot says (pilot.go). An instance that finds its name there
// starts a node (seat.go). Such a node never forms a cluster: only bootstrap.go does, and a live
// recovery (coordinator.go, survivor.go). Package operator is the side of the commands that ask for those.
//
// With an arbiter, instances take those two decisions themselves (arbiter.go, takeover.go).
//
// The host's calls go through package tunnel.
//
// Its tests run whole deployments: see testcluster.Deployment, and tests/join.
package instance
