#!/bin/sh
# Starts three instances of the service on this machine. ^C stops them, and deletes their data.
set -eu
dir=$(mktemp -d)
trap 'rm -r "$dir"' EXIT
go build -C "$(dirname "$0")" -o "$dir/service"

pids=
start() {
	"$dir/service" -name "$1" -data-dir "$dir/$1" -listen-http "$2" -listen-client "$3" \
		-members n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103 &
	pids="$pids $!"
}

stop() {
	status=0
	for pid in $pids; do
		kill "$pid" 2>/dev/null || true
		wait "$pid" || status=1
	done
	exit $status
}
trap stop INT TERM

start n1 127.0.0.1:8081 127.0.0.1:7001
start n2 127.0.0.1:8082 127.0.0.1:7002
start n3 127.0.0.1:8083 127.0.0.1:7003
wait
exit 1 # all three have ended by themselves
