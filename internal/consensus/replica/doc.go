// Package replica is the core of a member: raft, cluster time, and the calls that wait.
//
// It is synchronous. It has no goroutine, no I/O and no clock. Package loop drives it in a
// member, and package simulation in tests. One turn is:
//
//	r.Begin(now)
//	r.Tick(given, done)   // if it is time
//	r.Step(message)       // for raft's messages
//	r.Submit(call)        // for new calls
//	r.Advance(carryOut)   // propose, apply, answer
//
// It answers every call once. It acknowledges only what a majority has on disk.
//
// # The way of a call
//
//	Submit -> route -> a part -> raft -> apply -> answer
//
// A part owns its state, and knows neither the replica nor another part. It returns the
// calls that it is done with. The replica connects the parts to raft.
//
// clustertime.go explains why no lock expires early.
package replica
