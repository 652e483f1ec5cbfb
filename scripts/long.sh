#!/usr/bin/env bash
# Usage: long.sh SOURCE TESTS
# Runs the tests whose names match TESTS with all their rounds, in the packages whose test
# files match SOURCE. Both are regular expressions. LONGPKGS may name the packages instead.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

if [[ -z ${LONGPKGS:-} ]]; then
	# In reverse order, the slow packages of tests/ start first.
	LONGPKGS=$(grep -rlE --include='*_test.go' "$1" . | sed 's,[^/]*$,,' | sort -ru | xargs)
fi
read -ra packages <<<"$LONGPKGS"
RAFTLOCK_LONG=1 "$GO" test -vet=off -timeout 30m -run "$2" "${packages[@]}"
