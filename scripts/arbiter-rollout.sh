#!/usr/bin/env bash
# Usage: arbiter-rollout.sh COMMIT
# Turns the arbiter on with a rollout from COMMIT, which has none, and off with a rollout back to it.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

from=${1:?name the older commit}
service=fence/sqlrow/internal/service
old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
git archive "$from" | tar -x -C "$old"
cp -R "$service" "$old/$service"
rm "$old/$service/arbiter.go"
"$GO" -C "$old/$service" build -o "$old/service"
"$GO" -C fence/sqlrow test -vet=off -count=1 -v -timeout 10m -run '^TestArbiterRollout$' . -servers -arbiter.old "$old/service"
