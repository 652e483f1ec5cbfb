#!/usr/bin/env bash
# Usage: torture.sh DURATION
# Injects faults into clusters of real processes. NOTRACE=yes leaves out those that need strace.
# The instances have an arbiter. JOIN=yes runs Join without one, and FIXED=yes runs fixed members.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

strace_can_attach() {
	local status=0
	sleep 9 &
	timeout 1 strace -qq -o /dev/null -p $! 2>/dev/null || status=$?
	kill $!
	((status == 124)) # it was still attached at the timeout
}

flags=("-e2e.torture=$1")
if [[ -n ${NOTRACE:-} ]] || ! strace_can_attach; then
	echo 'torture: THREE FAULTS ARE LEFT OUT: without strace no disk fails, is slow or hangs'
	flags+=(-e2e.notrace)
fi
if [[ -n ${FIXED:-} ]]; then
	flags+=(-e2e.fixed)
elif [[ -z ${JOIN:-} ]]; then
	flags+=(-e2e.arbiter)
fi
mkdir -p bin
"$GO" test ./tests/e2e -run '^(TestTorture|TestKillAll)$' -v -count=1 -timeout 0 -artifacts -outputdir "$PWD/bin" "${flags[@]}"
