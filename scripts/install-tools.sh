#!/usr/bin/env bash
# Usage: install-tools.sh PROGRAM[:PACKAGE]...
# Installs the programs that are missing with apt-get. PACKAGE defaults to the program's name.
# For a library, PROGRAM is the absolute path of one of its files or directories.
set -euo pipefail

missing=()
for tool in "$@"; do
	[[ $tool == /* && -e ${tool%:*} ]] || command -v "${tool%:*}" >/dev/null || missing+=("${tool#*:}")
done
((${#missing[@]})) || exit 0

if ! command -v apt-get >/dev/null; then
	echo "this system has no apt-get: checks skip or fail until you install ${missing[*]}" >&2
	exit 0
fi
apt=(env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=120)
((EUID == 0)) || apt=(sudo "${apt[@]}")
echo "installing ${missing[*]}"
"${apt[@]}" update
"${apt[@]}" install --no-install-recommends "${missing[@]}" >/dev/null
