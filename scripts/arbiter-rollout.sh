#!/usr/bin/env bash
# Usage: arbiter-rollout.sh COMMIT [FLAG...]
# Rolls a running service from COMMIT to this version, and back. COMMIT must have the same protocol.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

from=${1:?name the older commit}
shift
old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
git archive "$from" | tar -x -C "$old"
service=$old/tests/stores/internal/service
rm -rf "$service"
cp -R tests/stores/internal/service "$service"
rm "$service/bucket.go" # COMMIT may lack that module
"$GO" -C "$service" build -o "$old/service"
"$GO" -C tests/stores test -vet=off -count=1 -v -timeout 20m -run '^TestArbiterUpgrade$' . -servers -arbiter.old "$old/service" "$@"
