package testfiles

import (
	"syscall"
	"testing"
)

// Exhaust makes each attempt to open a file fail, until relieve is called or the test ends.
// Open files go on working.
func Exhaust(tb testing.TB) (relieve func()) {
	tb.Helper()
	var usual syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &usual); err != nil {
		tb.Fatal(err)
	}
	set := func(limit uint64) {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: limit, Max: usual.Max}); err != nil {
			tb.Fatal(err)
		}
	}
	relieve = func() { set(usual.Cur) }
	tb.Cleanup(relieve)
	set(0)
	return relieve
}
