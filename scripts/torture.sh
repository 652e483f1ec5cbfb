#!/usr/bin/env bash
# Usage: torture.sh DURATION
# Injects faults into clusters of real processes. NOTRACE=yes leaves out those that need strace.
# FIXED=yes runs fixed members instead of Join. ARBITER=yes gives the instances an arbiter.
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
fi
tests='TestTorture|TestKillAll'
if [[ -n ${ARBITER:-} ]]; then
	flags+=(-e2e.arbiter)
	tests=TestTorture
fi
mkdir -p bin
"$GO" test ./tests/e2e -run "^($tests)\$" -v -count=1 -timeout 0 -artifacts -outputdir "$PWD/bin" "${flags[@]}"
