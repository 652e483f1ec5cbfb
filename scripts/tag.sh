#!/usr/bin/env bash
# Usage: tag.sh VERSION
# Lets gocronlock require VERSION of raftlock, commits that, and tags both modules. It pushes nothing.
# A user's go get ignores the replace directive of gocronlock, and selects the version that it requires.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { echo "$1" >&2; exit 1; }
version=${1:-} module=schedule/gocronlock
[[ $version =~ ^v[01]\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?$ ]] || fail "give a version, such as VERSION=v0.1.0"
[[ -z $(git status --porcelain) ]] || fail "commit your changes first"
[[ -z $(git tag --list "$version" "$module/$version") ]] || fail "$version is already tagged"

"${GO:-go}" -C $module mod edit -require "github.com/raftlock/raftlock@$version"
git diff --quiet || git commit --quiet -m "Release $version" $module/go.mod
git tag "$version"
git tag "$module/$version"
echo "publish it with: git push --atomic origin HEAD $version $module/$version"
