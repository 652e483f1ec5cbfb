package testsize

import (
	"runtime"
	"testing"
)

// Windows reports whether the tests run on Windows, or under Wine.
const Windows = runtime.GOOS == "windows"

// NeedsUnix skips the rest of a test on Windows, and names what it lacks there.
func NeedsUnix(tb testing.TB, what string) {
	tb.Helper()
	if Windows {
		tb.Skip("needs Unix: " + what)
	}
}
