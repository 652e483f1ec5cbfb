#!/usr/bin/env bash
# Usage: quick.sh [COMMIT]
# Runs the short tests of the packages that you have changed since your branch left COMMIT, and tests/repo.
# Uncommitted and new files count. The default is the remote's default branch, or HEAD without a remote.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

base=${1:-$(git rev-parse --quiet --verify origin/HEAD || echo HEAD)}
git=(git -c core.quotePath=false)
changed=$("${git[@]}" diff --name-only --no-renames --merge-base "$base" -- && "${git[@]}" ls-files --others --exclude-standard)

# package_of prints the directories whose tests cover a file. It prints nothing for docs and scripts.
package_of() {
	local file=./$1 dir
	dir=${file%/*}
	case $file in
	*/testdata/*) dir=${file%%/testdata/*} ;;
	*.go) ;;
	*.md) return ;;
	*) [[ $dir != . ]] || return 0 ;; # the root package embeds no files
	esac
	for dir in "$dir" "$dir/blackbox"; do
		if compgen -G "$dir/*.go" >/dev/null; then echo "$dir"; fi
	done
}

# Each line is a module's directory, and a package within it.
packages=$(
	{
		echo ./tests/repo
		while read -r file; do package_of "$file"; done <<<"$changed"
	} | sort -u | while read -r dir; do
		module=$dir
		until [[ -f $module/go.mod ]]; do module=${module%/*}; done
		echo "$module .${dir#"$module"}"
	done
)

status=0
while read -r module; do
	awk -v module="$module" '$1 == module { print $2 }' <<<"$packages" | xargs "$GO" -C "$module" test -short || status=1
done < <(cut -d ' ' -f 1 <<<"$packages" | sort -u)
exit "$status"
