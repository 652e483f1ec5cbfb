#!/usr/bin/env bash
# Usage: arbiter-rollout.sh COMMIT [FLAG...]
# Rolls this version out over COMMIT, and back. If COMMIT has no arbiter, that turns the arbiter on and off.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

from=${1:?name the older commit}
shift
service=fence/sqlrow/internal/service
old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
git archive "$from" | tar -x -C "$old"
rm -rf "${old:?}/$service"
cp -R "$service" "$old/$service"
rm "$old/$service/run.go"
test=TestArbiterUpgrade
if [ ! -d "$old/arbiter" ]; then
	rm "$old/$service/arbiter.go"
	test=TestArbiterRollout
fi
"$GO" -C "$old/$service" build -o "$old/service"
"$GO" -C fence/sqlrow test -vet=off -count=1 -v -timeout 20m -run "^$test\$" . -servers -arbiter.old "$old/service" "$@"
