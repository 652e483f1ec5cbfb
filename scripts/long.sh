#!/usr/bin/env bash
# Usage: long.sh SOURCE TESTS
# Runs the tests whose names match TESTS with all their rounds, in the packages whose test
# files match SOURCE. Both are regular expressions. LONGPKGS may name the packages instead.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

read -ra packages <<<"${LONGPKGS:-$(scripts/packages.sh "$1")}"
# Leave out the directories of other modules.
[[ -n ${LONGPKGS:-} ]] || read -ra packages <<<"$("$GO" list -e -f '{{if .Module}}{{.ImportPath}}{{end}}' "${packages[@]}" | xargs)"
RAFTLOCK_LONG=1 "$GO" test -vet=off -timeout 30m -run "$2" "${packages[@]}"
