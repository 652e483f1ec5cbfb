#!/usr/bin/env bash
# Installs the command in both ways that users do, and runs its demo: from a release archive,
# and with go install from a git repository. Both commands are taken from the README.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

from_archive() (
	"$GO" -C tools run ./release -root .. -out "$work/release" "$("$GO" env GOOS)/$("$GO" env GOARCH)"
	cd "$work/release"
	shasum -a 256 -c SHA256SUMS
	tar -xzf ./*.tar.gz
	cd raftlock_*/
	demo=$(grep -m 1 ' demo$' README.md)
	sh -xc "$demo"
)

from_git() (
	module=$("$GO" list -m)
	package=$(grep -m 1 -o "$module/cmd/raftlock@latest" README.md)
	"$GO" mod download
	"$GO" mod graph >/dev/null # fetches the go.mod files that a build does not need
	downloads=$("$GO" env GOMODCACHE)/cache/download

	# A new repository has the uncommitted changes too, and works with a shallow checkout.
	export GIT_CONFIG_GLOBAL=$work/gitconfig GIT_CONFIG_NOSYSTEM=1 GIT_ALLOW_PROTOCOL=file
	git config --file "$GIT_CONFIG_GLOBAL" "url.file://$work/origin.insteadOf" "https://$module"
	git init -q --bare -b main "$work/origin"
	git=(git --git-dir "$work/origin" --work-tree . -c user.name=test -c user.email=test@example.com)
	"${git[@]}" add --all
	"${git[@]}" commit -q -m 'Add the working tree'

	# A separate module cache keeps that commit out of the real one, which serves the dependencies.
	# With the compiler settings of a release, they are not compiled again.
	cd "$work"
	GOMODCACHE=$work/modules GOPROXY=file://$downloads GONOPROXY=$module GOSUMDB=off GOBIN=$work/bin \
		CGO_ENABLED=0 "$GO" install -modcacherw -trimpath "$package"
	bin/raftlock version
	bin/raftlock demo
)

from_archive
from_git
