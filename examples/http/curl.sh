#!/bin/sh
# Usage: curl.sh MEMBER_URL
# Takes a lock, renews it once, and releases it. For long jobs, use raftlock lock.
set -eu
api=$1

post() { curl -fsS -H 'Content-Type: application/json' -d "$2" "$api/v1/$1"; }
grant=$(post acquire '{"lock": "report", "ttl": "30s", "wait": "10s"}') || exit
lease=$(echo "$grant" | sed 's/.*"lease":"\([^"]*\)".*/{"lease": "\1"}/')
curl -fsS "$api/v1/locks?lock=report"
post renew "$lease"
post release "$lease"
