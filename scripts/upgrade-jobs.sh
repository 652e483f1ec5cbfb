#!/usr/bin/env bash
# Usage: upgrade-jobs.sh COMMIT
# Runs one job with package schedule of this version and of COMMIT, in virtual time.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

from=${1:?name the older commit}
old=bin/_released # inside the module, because it imports internal packages
trap 'rm -rf "$old"' EXIT
mkdir -p "$old/schedule" "$old/internal/jobrecord"
for file in $(git ls-tree --name-only "$from" schedule/ internal/jobrecord/ | grep '\.go$' | grep -v '_test\.go$'); do
	git show "$from:$file" | sed "s|raftlock/internal/jobrecord|raftlock/$old/internal/jobrecord|" >"$old/$file"
done
"$GO" test -vet=off -count=1 -v schedule/testdata/upgrade_test.go
