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
// calls that it is done with. Beside each part stands the file that connects it to raft:
//
//	what                    the part         connected in
//	admission, overload     intake.go        route.go
//	commands, group commit  proposals.go     apply.go
//	calls in a lock's queue waiters.go       apply.go
//	linearizable reads      reads.go         readindex.go
//	calls at the leader     forwards.go      forwarding.go
//	membership changes      changes.go       reconfigure.go, plan.go
//	who leads               leadership.go    election.go, votes.go
//	a disk that hangs       diskwatch.go     election.go
//	snapshots               snapshots.go     snapshotting.go, compaction.go
//	commit notices          notices.go       output.go
//	streams to peers        links.go
//	long turns              pulse.go
//
// ticker.go says how often a leader sends heartbeats. clustertime.go explains why no lock
// expires early. limits.go checks what callers ask. formats.go makes upgrades safe.
// rest.go is for test clusters alone.
package replica
