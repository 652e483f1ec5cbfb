#!/usr/bin/env bash
# Usage: tag.sh VERSION
# Lets gocronlock, tusdlock and s3arbiter require VERSION of raftlock, commits that, and tags all four modules. It pushes nothing.
# A user's go get ignores their replace directives, and selects the version that they require.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { echo "$1" >&2; exit 1; }
version=${1:-} modules=(schedule/gocronlock mutex/tusdlock arbiter/s3arbiter)
requiring=("${modules[@]}" tests/stores examples/tusd) # go refuses a go.mod that names an older version than its dependencies do
tags=("$version" "${modules[@]/%//$version}")
[[ $version =~ ^v[01]\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?$ ]] || fail "give a version, such as VERSION=v0.1.0"
[[ -z $(git status --porcelain) ]] || fail "commit your changes first"
[[ -z $(git tag --list "${tags[@]}") ]] || fail "$version is already tagged"

for module in "${requiring[@]}"; do
	"${GO:-go}" -C "$module" mod edit -require "github.com/raftlock/raftlock@$version"
done
git diff --quiet || git commit --quiet -m "Release $version" "${requiring[@]/%//go.mod}"
for tag in "${tags[@]}"; do
	git tag "$tag"
done
echo "publish it with: git push --atomic origin HEAD ${tags[*]}"
