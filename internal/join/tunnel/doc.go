// Package tunnel carries the calls of instances to the leader, on peer streams.
//
//	t, err := tunnel.Open(cfg)
//	go t.Serve()
//	t.Follow(own, voters) // whenever they may have changed
//	locks := t.Client()
//	err = t.Close()
//
// The host's calls always go through one dialled client. So their owner, rights and retries do not
// depend on the instance's role, and they never reach a second cluster. The first attempt of a lock
// call is a function call on the leader, and elsewhere an item on a peer stream: see calls.go.
//
// All else takes a tunnel, which is gRPC inside a peer stream, or in memory: reads, retries, calls with
// DialOptions or gRPC metadata, and calls to an older build.
//
// Only instances can open a tunnel, so it needs no policy and no second port. A non-member checks
// another program by its own policy, and forwards the call with that caller's owner, quota and view.
// It forwards no change of members. The client port, the tunnel and HTTP share counters, memory
// limits and draining. Each has its own check of permissions.
//
// Its tests run whole instances: see package instance, and tests/join.
package tunnel
