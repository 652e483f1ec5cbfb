// Package testsize tells a test how much work it should do, and with which seeds.
//
// Two variables choose the size of a run. By default, tests do a few rounds, and the costliest
// are smaller or left out. With RAFTLOCK_FULL=1, which .ci/run and make set, those run too. With
// RAFTLOCK_LONG=1 ("make long") all tests do all their rounds, and those whose names begin
// with TestLong run too.
//
// The flag -short leaves out some tests that wait in real time, and reduces the rounds
// under the race detector. The flag -run only selects tests.
//
//	for seed := range testsize.Pick(20, 1000) { ... }
//
// Only tests import this package.
package testsize

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"
)

// Full reports whether the costly tests run at their full size, as they do in CI and in a long run.
func Full() bool { return os.Getenv("RAFTLOCK_FULL") == "1" || Long() }

// FullOnly skips a costly test unless this is a full run. It is not for the test of a guarantee.
func FullOnly(tb testing.TB) {
	tb.Helper()
	if !Full() {
		tb.Skip("runs with RAFTLOCK_FULL=1: make test")
	}
}

// Less returns few in a default run, and n in a full one.
func Less[T any](few, n T) T {
	if Full() {
		return n
	}
	return few
}

// Long reports whether this is a long run.
func Long() bool { return os.Getenv("RAFTLOCK_LONG") == "1" }

// LongOnly skips the test unless this is a long run.
func LongOnly(tb testing.TB) {
	tb.Helper()
	if !Long() {
		tb.Skip("runs with RAFTLOCK_LONG=1: make long")
	}
}

// MeasureOnly skips a measurement, which takes minutes of an idle machine, unless it is asked for.
// It is for those that cannot be benchmarks, because they need virtual time or a test's child processes.
func MeasureOnly(tb testing.TB) {
	tb.Helper()
	if os.Getenv("RAFTLOCK_MEASURE") != "1" {
		tb.Skip("runs with RAFTLOCK_MEASURE=1: make many-jobs, make explore")
	}
}

// Pick returns long in a long run, and usual otherwise. Under the race detector it
// always returns usual: a round costs ten times as much there, and a data race shows
// in the first rounds.
func Pick[T any](usual, long T) T {
	if Long() && !Race {
		return long
	}
	return usual
}

// Raced returns few in a short run under the race detector ("make race"), and n
// otherwise. In TestMain, before the flags are parsed, every such run counts as short.
func Raced[T any](few, n T) T {
	if Race && (!flag.Parsed() || testing.Short()) {
		return few
	}
	return n
}

// OneGoroutine skips the test in "make race". Call it in a costly test that starts no
// goroutine: the detector has nothing to find there.
func OneGoroutine(tb testing.TB) {
	tb.Helper()
	if Raced(true, false) {
		tb.Skip("runs on one goroutine: make test")
	}
}

// Segment is the size for walstore.UseSegmentSize: that of production, except in "make race".
// A member reads its segments whole when it starts, and that is slow under the detector.
func Segment() int64 { return Raced[int64](256<<10, 16<<20) }

// Parallel lets n parallel tests run at once, unless -parallel says otherwise. Call it
// in TestMain of a package whose tests mostly wait for timers, disks or processes.
func Parallel(n int) {
	if err := flag.Set("test.parallel", strconv.Itoa(n)); err != nil {
		panic(err)
	}
}

// CollectLess makes the garbage collector run less often, unless GOGC is set. Call it
// in TestMain. Simulations have a tiny heap and make much garbage: with the default
// they spend a quarter of their time in the collector.
func CollectLess() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
}

// InBubbles is CollectLess for a package whose tests run clusters in virtual time. There, few goroutines
// can run at once, so a second processor mostly spins. The long run keeps it, for the interleavings that it adds,
// and so do benchmarks.
func InBubbles() {
	CollectLess()
	if flag.Parse(); !Long() && flag.Lookup("test.bench").Value.String() == "" {
		runtime.GOMAXPROCS(1)
	}
}

// MemoryDir is a temporary directory in memory, for tests that write many small data
// directories. They end a process, never the machine, so waiting for a real fsync shows
// nothing more. Use small log segments there: memory is slow to preallocate, and may be
// scarce. A long run uses the real disk, and so does a system without /dev/shm.
func MemoryDir(tb testing.TB) string {
	tb.Helper()
	if Long() || Windows {
		return tb.TempDir()
	}
	dir, err := os.MkdirTemp("/dev/shm", "raftlock-test-")
	if err != nil {
		return tb.TempDir()
	}
	tb.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			tb.Error(err)
		}
	})
	return dir
}
