#!/usr/bin/env bash
# Runs the tests that skip without root, because they mount, make namespaces or change owners. Only the test
# programs run under sudo, so Go's caches keep their owner. A test that skips or is gone is a failure.
set -euo pipefail
cd "$(dirname "$0")/.."

tests=(
	# cmd/raftlock
	TestCommandReadsThoughDevTTYIsNoTerminal TestInterruptOfTheFirstProcess TestWaitEndsASearchThatHangs
	TestRestoreAndRecoverAsRootKeepTheOwner
	# cmd/raftlock/internal/supervise
	TestEarlyReadDoesNotPutOffSIGKILL TestForeignProcessTable TestHaltedGroupIsHaltedAgain
	TestHiddenProcessOfTheGroupMayCleanUp TestNewEndsDoNotWaitForARead
	TestSlowReadThatFailsIsFollowedBySIGKILL TestSlowTableDoesNotPutOffSIGKILL
	# embed
	TestLongFullDisk TestLogWarnsOfADiskWithoutRoomForTheNextSegment TestLongMemberOutlivesADiskThatWasFull
	TestLongNoRoomForALeadersSnapshot TestLongNoRoomForASnapshot
	# internal/adapter/walstore
	TestKeepOwnerGivesOnlyWhatTheCommandMade
	# internal/base/presence
	TestMountedDirectoryProvesButNoMountedFile
)
as_root='env RAFTLOCK_LONG=1'
((EUID == 0)) || as_root="sudo $as_root"
names=${tests[*]}

mkdir -p bin
"${GO:-go}" test -vet=off -v -exec "$as_root" -run "^(${names// /|})\$" \
	./cmd/raftlock ./cmd/raftlock/internal/supervise ./embed ./internal/adapter/walstore ./internal/base/presence | tee bin/root.log
for test in "${tests[@]}"; do
	grep -q "^--- PASS: $test " bin/root.log || { echo "$test has not run" >&2; exit 1; }
done
if grep -E '^ *--- SKIP: ' bin/root.log >&2; then # a test passes even if all its subtests skip
	echo "these subtests have not run" >&2
	exit 1
fi
