#!/usr/bin/env bash
# Usage: flaky.sh DURATION MODULE...
# Repeats the short tests of the modules until DURATION, such as 10m or 1h, has passed. It finishes the round that
# has begun. Several packages at once, each with more threads than cores, make the kernel reorder goroutines.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

case $1 in
*h) seconds=$((${1%h} * 3600)) ;;
*m) seconds=$((${1%m} * 60)) ;;
*) seconds=${1%s} ;;
esac
shift

mkdir -p bin
rm -f bin/flaky-*.log
status=0
for ((round = 1; round == 1 || SECONDS < seconds; round++)); do
	for module; do
		packages=./...
		[[ $module != tools ]] || packages=./release # make compat has the others, which build old commits
		log=bin/flaky-$round-${module//[.\/]/_}.log
		if "$GO" -C "$module" test -vet=off -short -count=1 -cpu 4,8 -p 4 -timeout 60m "$packages" >"$log" 2>&1; then
			rm "$log"
		else
			status=1
			echo "round $round of $module has failed: see $log"
			grep -E '^\s*--- FAIL|^(FAIL|panic)' "$log" || true
		fi
	done
	echo "round $round has ended after $SECONDS s"
done
exit "$status"
