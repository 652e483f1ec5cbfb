// Package pairs puts each kind of work inside each other kind, and lets the events of a service's life happen to
// it, on three instances in virtual time. It checks the rule by which all work ends, and that an ordinary day leaves
// the log and the page calm.
//
// A cell is named OUTER/INNER/EVENT/HOST. A usual run has a seeded sample, and RAFTLOCK_LONG=1 has all:
//
//	RAFTLOCK_LONG=1 go test ./tests/pairs -run 'TestPairs/^item$/^job$'
//
// To add a kind of work, describe it in kinds_test.go, and list it in pairs.
package pairs
