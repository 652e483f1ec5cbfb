#!/usr/bin/env bash
# Usage: sim.sh SEEDS
# Simulates SEEDS clusters of replicas, in two halves at once, and a tenth as many of the whole
# stack. For each 25 seeds, one deployment has an arbiter, mostly without Join; it costs three times
# as much as one with Join alone, which gets one in 80. Readmit and package group get one in 40,
# graceful stops one in 10, and stops with remote holders one in 40, with and without faults.
# The seeds begin at RAFTLOCK_TEST_SEED, or at 1.
# With RAFTLOCK_SIM_FOR=1h, each simulation goes on for an hour.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

seeds=$1 first=${RAFTLOCK_TEST_SEED:-1}
half=$(((seeds + 1) / 2))
second=$((first + half))
[[ -z ${RAFTLOCK_SIM_FOR:-} ]] || second=$((first + 2 ** 32)) # the first half goes on past its count
timeout=$((30 + seeds / 100))m # ends a run that hangs, and shows its seed; in .ci/run, it waits behind the tests
[[ -z ${RAFTLOCK_SIM_FOR:-} ]] || timeout=0

# simulate NAME BINARY SEEDS REGEXP prints a summary, or what has failed.
simulate() {
	local log=bin/sim-$1.log
	if GOMAXPROCS=1 RAFTLOCK_SIM_SEEDS=$3 "$2" -test.run "$4" -test.v -test.timeout "$timeout" \
		-test.artifacts -test.outputdir "$PWD/bin" >"$log" 2>&1; then
		grep -E '^ +(sim[a-z_]*\.go:|faults|changes)|^--- ' "$log" | grep -v /
	else
		grep -vE '^=== (RUN|PAUSE|CONT)|^ +--- PASS' "$log"
		return 1
	fi
}

mkdir -p bin
rm -f bin/sim-*.log
"$GO" test -c -o bin/replicas.test ./internal/consensus/simulation
"$GO" test -c -o bin/stack.test ./tests/integration
"$GO" test -c -o bin/join.test ./tests/join
"$GO" test -c -o bin/group.test ./group

status=0
simulate arbiter bin/join.test $(((seeds + 24) / 25)) '^TestSimulationWithArbiter$' &
arbiter=$!
RAFTLOCK_SIM_SEED=$second simulate 2 bin/replicas.test "$half" '^TestSimulation' &
simulate group bin/group.test $(((seeds + 39) / 40)) '^TestSimulation$' || status=1
simulate stack bin/stack.test $(((seeds + 9) / 10)) '^TestSimulation$' || status=1
simulate readmit bin/stack.test $(((seeds + 39) / 40)) '^TestSimulationWithReadmit$' || status=1
RAFTLOCK_SIM_SEED=$first simulate 1 bin/replicas.test "$half" '^TestSimulation$' || status=1
simulate graceful bin/join.test $(((seeds + 9) / 10)) '^TestSimulationOfGracefulStops$' || status=1
simulate holders bin/join.test $(((seeds + 39) / 40)) '^TestSimulationOfStops.*WithHolders$' || status=1
simulate join bin/join.test $(((seeds + 79) / 80)) '^TestSimulation$' || status=1
wait $! || status=1
wait "$arbiter" || status=1
exit "$status"
