#!/usr/bin/env bash
# Fails if the generated code differs from what make gen writes, or has a file too many.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
mkdir "$tmp/committed" "$tmp/generated"
find . -name '*.pb.go' -print0 | tar -c --null -T - | tar -x -C "$tmp/committed"
"$GO" -C tools run ./protogen -root "$PWD" -out "$tmp/generated"
if ! (cd "$tmp" && diff -ru committed generated); then
	echo "generated code is stale: run make gen" >&2
	exit 1
fi
echo "generated code is up to date"
