#!/usr/bin/env bash
# Installs conda-forge's MinIO in the user's cache, unless it is there, and prints the directory to add to PATH.
# Without micromamba it installs nothing, and the tests that need an S3 server skip.
set -euo pipefail

prefix=${XDG_CACHE_HOME:-$HOME/.cache}/raftlock-tools/minio
if command -v minio >/dev/null || [[ -x $prefix/bin/minio ]]; then
	:
elif command -v micromamba >/dev/null; then
	micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge minio-server >&2
else
	echo "this system has no micromamba: the tests with an S3 server skip until you install minio" >&2
fi
echo "$prefix/bin"
