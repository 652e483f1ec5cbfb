// Package join tests clusters that choose their voters: in virtual time, and as processes behind
// a DNS server of the test's own. It has only tests.
//
//	RAFTLOCK_SIM_SEEDS=2000 go test ./tests/join -run Simulation -timeout 0
//	RAFTLOCK_LONG=1 RAFTLOCK_JOIN_ROUNDS=10 go test ./tests/join -run Long -timeout 0
//	go test ./tests/join -run '^$' -bench . -benchtime 10x
package join
