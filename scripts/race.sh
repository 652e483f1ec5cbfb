#!/usr/bin/env bash
# Usage: race.sh [quick]
# Runs the short tests under the race detector. A quick run takes a third of the time: it leaves out
# the packages that are built on the others, and runs only the most concurrent tests of the core.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

# These run on one goroutine, or other processes do their work. make race-long has them.
skipped='pb|examples/.*|tests/(deploy|e2e|host|hostile|jobs|progress|repo)|internal/.*/(startup|command|frame|input|membership|replica|simulation|testport)'

# By default, each process that the detector watches sleeps for a second at its exit.
export GORACE="atexit_sleep_ms=0 ${GORACE:-}"
# With two processors, the detector itself can crash on timers in a synctest bubble
# ("ThreadSanitizer: CHECK failed"). One is enough: it finds races by order, not by timing.
race=("$GO" test -race -short -vet=off -cpu 1 -timeout 20m)

packages() { "$GO" list ./... | grep -vE "/raftlock/raftlock($1)\$"; }

if [[ ${1:-} != quick ]]; then
	packages "/($skipped)" | xargs "${race[@]}"
	exit
fi
status=0
packages "|/($skipped|client(/blackbox)?|cmd/.*|group|schedule|testcluster|tests/.*)" | xargs "${race[@]}" || status=1
"${race[@]}" -run 'Storm|UnderLoad|Concurren|Cancel|Clos' . ./client/... ./tests/integration || status=1
exit "$status"
