#!/usr/bin/env bash
# Usage: race.sh [REGEXP]
# Runs the short tests under the race detector. REGEXP selects among those of tests/integration.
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

"$GO" build -race ./testcluster # both runs need it, so compile it once
"${race[@]}" -run "${1:-.}" ./tests/integration &
status=0
"$GO" list ./... | grep -vE "/raftlock/raftlock/(tests/integration|$skipped)\$" | xargs "${race[@]}" || status=1
wait $! || status=1
exit "$status"
