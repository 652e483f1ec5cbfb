#!/usr/bin/env bash
# Usage: fuzz.sh REGEXP DURATION
# Runs each fuzz target that matches for DURATION, four at a time. An input that fails is
# written to testdata/fuzz. Inputs that reach new code stay in Go's cache for the next run.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

pattern=$1 duration=$2
cache=$("$GO" env GOCACHE)/fuzz/$("$GO" list -m)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

fuzz() {
	local dir=$1 target=$2 log
	if log=$(cd "$dir" && "$tmp/${dir//\//_}.test" -test.run='^$' -test.fuzz="^$target\$" -test.parallel=1 \
		-test.fuzztime="$duration" -test.fuzzminimizetime=20x -test.fuzzcachedir="$cache${dir#.}" 2>&1); then
		echo "fuzz $dir $target: $(grep -o 'execs: .*' <<<"$log" | tail -n 1)"
	else
		printf '%s\n' "$log" "fuzz $dir $target: FAILED"
		return 1
	fi
}

# Each line is a directory and a target.
if ! targets=$(grep -rEo --include='*_test.go' '^func Fuzz[A-Za-z0-9_]+' . | sed -E 's,/[^/]*:func , ,' | sort | grep -E "$pattern"); then
	echo "no fuzz target matches $pattern" >&2
	exit 1
fi
cut -d ' ' -f 1 <<<"$targets" | uniq | while read -r dir; do
	"$GO" test -c -fuzz=. -o "$tmp/${dir//\//_}.test" "$dir"
done
export -f fuzz
export tmp cache duration
xargs -P 4 -n 2 bash -c 'fuzz "$@"' fuzz <<<"$targets"
