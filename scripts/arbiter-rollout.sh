#!/usr/bin/env bash
# Usage: arbiter-rollout.sh COMMIT [FLAG...]
# Rolls this version out over COMMIT, and back. If COMMIT has no arbiter, that turns the arbiter on and off.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

from=${1:?name the older commit}
shift
old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
git archive "$from" | tar -x -C "$old"
service=$old/fence/sqlrow/internal/service # where the releases have the module with the SQL drivers
rm -rf "$service"
cp -R tests/stores/internal/service "$service"
rm "$service/run.go"
test=TestArbiterUpgrade
if [ ! -d "$old/arbiter" ]; then
	rm "$service/arbiter.go"
	test=TestArbiterRollout
fi
"$GO" -C "$service" build -o "$old/service"
"$GO" -C tests/stores test -vet=off -count=1 -v -timeout 20m -run "^$test\$" . -servers -arbiter.old "$old/service" "$@"
