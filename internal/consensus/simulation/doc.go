// Package simulation runs whole clusters on one goroutine. It has only tests.
//
// Replicas, lock tables, logs, snapshots, frames and hellos are real. Time, network, disks and
// chance are simulated, so one seed always makes the same run:
//
//	RAFTLOCK_SIM_SEED=7 go test ./internal/consensus/simulation
//
// faults_test.go has the faults. They prefer dangerous moments, such as a term's first entry or a
// change of the members. oracle_test.go checks the run: one leader in a term, the same state after
// each entry, no stamp ahead of true time, and recovery after the last fault. What the clients saw
// must pass the rules of package history.
//
// Snapshot streams, the meeting of members and the joining of a new one are only imitated. A write
// and its acknowledgement happen at one instant, so a wrong order goes unnoticed. TestSimulation
// in tests/integration covers all of these.
package simulation
