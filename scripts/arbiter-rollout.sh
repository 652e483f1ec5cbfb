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
service=$old/tests/stores/internal/service
[ -d "$service" ] || service=$old/fence/sqlrow/internal/service # where older releases have the module with the SQL drivers
rm -rf "$service"
cp -R tests/stores/internal/service "$service"
if [ -f "$old/embed/run.go" ]; then
	set -- -arbiter.old-has-run "$@"
else
	rm "$service/run.go"
fi
test=TestArbiterUpgrade
if [ ! -d "$old/arbiter" ]; then
	rm "$service/arbiter.go"
	test=TestArbiterRollout
fi
"$GO" -C "$service" build -o "$old/service"
"$GO" -C tests/stores test -vet=off -count=1 -v -timeout 20m -run "^$test\$" . -servers -arbiter.old "$old/service" "$@"
