#!/usr/bin/env bash
# Usage: newest-grpc.sh
# Tests with the newest release of grpc-go, which a user's go get -u selects. Package connmem
# follows its internals, so a release can break the limits on memory. go.mod stays as it is.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cp go.mod go.sum "$tmp"
modfile=-modfile=$tmp/go.mod

"$GO" get "$modfile" google.golang.org/grpc@latest
"$GO" mod tidy "$modfile"
"$GO" list "$modfile" -m google.golang.org/grpc
read -ra packages <<<"$(scripts/packages.sh '"google\.golang\.org/grpc' ./embed ./internal ./tests)"
"$GO" test "$modfile" -vet=off -count=1 "${packages[@]}"
