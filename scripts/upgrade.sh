#!/usr/bin/env bash
# Usage: upgrade.sh COMMIT
# Runs this version and COMMIT in one cluster, up and down, under load. COMMIT must be f3fc9f5c or
# newer: a cluster cannot roll back to a077343.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

from=${1:?name the older commit: make upgrade FROM=COMMIT}
old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
git archive "$from" | tar -x -C "$old"
mkdir "$old/pod"
cp tests/deploy/pod_linux_test.go "$old/pod"
join=false
if [ -d "$old/schedule" ]; then # it came with Join
	join=true
	scripts/upgrade-jobs.sh "$from"
	cp tests/deploy/joinpod_linux_test.go "$old/pod"
fi
"$GO" -C "$old" test -vet=off -c -o pod.test ./pod
"$GO" test -vet=off -count=1 -v -timeout 30m -run '^TestLongUpgrade' ./tests/deploy -old "$old/pod.test" -old.join="$join"
