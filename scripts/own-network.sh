#!/usr/bin/env bash
# Usage: own-network.sh PROGRAM [ARGUMENT...]
# Runs a program in a network namespace that has only a loopback interface.
set -euo pipefail

RAFTLOCK_OWN_NETWORK=1 exec unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh "$@"
