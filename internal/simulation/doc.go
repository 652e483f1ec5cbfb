// Package simulation runs whole clusters on one goroutine. It has only tests.
//
// Replicas, lock tables, logs, snapshots, frames and hellos are real. Time, network, disks and
// chance are simulated, so one seed always makes the same run:
//
//	RAFTLOCK_SIM_SEED=7 go test ./internal/simulation
//
// docs/testing.md lists the faults, and what is checked.
package simulation
