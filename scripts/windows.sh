#!/usr/bin/env bash
# Usage: windows.sh [PACKAGE...]
# Runs the Windows build under Wine: the demo, serve, the directory's lock, backup, and go test.
set -euo pipefail
: "${GO:=go}"

scripts/install-tools.sh wine wineserver:wine64 x86_64-w64-mingw32-ld:binutils-mingw-w64-x86-64
root=$PWD work=$(mktemp -d)
export WINEPREFIX=$work/wine WINEDEBUG=-all WINEDLLOVERRIDES='mscoree,mshtml='
trap 'wineserver -k || true; wineserver -w; rm -rf "$work"' EXIT # only the server of this prefix

export GOOS=windows GOARCH=amd64 CGO_ENABLED=0
"$GO" build -o "$work" ./cmd/raftlock cmd/go
cd "$work"
wineboot --init

# Go needs ProcessPrng, which Wine 8 lacks. An older function does the same.
dll=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
if [[ ! -e $dll ]]; then
	printf 'LIBRARY bcryptprimitives\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >prng.def
	x86_64-w64-mingw32-as -o empty.o /dev/null
	x86_64-w64-mingw32-ld --shared --entry 0 -o "$dll" empty.o prng.def
fi

# Windows counts its boots in this value, and Wine lacks it. Without it, no start goes on with a default directory.
wine reg add 'HKLM\SYSTEM\CurrentControlSet\Control\Session Manager\Memory Management\PrefetchParameters' /v BootId /t REG_DWORD /d 1 /f

raftlock() { timeout 300 wine raftlock.exe "$@" </dev/null; }
serve() { raftlock serve --standalone --name n1 --listen-client 127.0.0.1:0 --data-dir "$1"; }

# start DIRECTORY starts a member, and asks for its status.
start() {
	local address
	exec {out}< <(serve "$1")
	read -r _ _ address _ <&"$out"
	raftlock status --endpoints "${address#client=}"
}

raftlock demo
start n1
serve n1 2>second.log && exit 1
grep 'data directory is in use' second.log
raftlock backup --data-dir n1 locks.backup
raftlock restore --name n1 --data-dir restored --pause 1s --from locks.backup
wineserver -k # as a crash
wineserver -w
start n1
start restored

# Wine's services must not be started by a test, whose output they would keep open after its end.
wineserver -k
wineserver -w
wineserver --persistent
wineboot </dev/null >/dev/null 2>&1

# Under Wine 8, t.TempDir can clean up only in the way that Go has for older file systems.
cat >wine.go <<'EOF'
package testing

import "internal/syscall/windows"

func init() { windows.TestDeleteatFallback = true }
EOF
goroot=$("$GO" env GOROOT)
printf '{"Replace": {"%s": "%s"}}' "$goroot/src/testing/wine.go" "$work/wine.go" >overlay.json

# Some tests run go list, so they get a go.exe with this machine's sources.
windows_go="'WINEPATH=Z:$work' 'GOROOT=Z:$goroot' 'GOMODCACHE=Z:$("$GO" env GOMODCACHE)' GOPATH= GOCACHE="
cd "$root"
"$GO" test -vet=off -overlay "$work/overlay.json" -exec "env $windows_go wine" "${@:-./...}"
