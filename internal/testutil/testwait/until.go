// Package testwait lets a test wait for a condition, in real or in virtual time.
package testwait

import (
	"testing"
	"time"
)

// Until calls holds once in each interval until it returns true. After the timeout it
// fails the test, so call it from the test's own goroutine.
func Until(tb testing.TB, timeout, interval time.Duration, what string, holds func() bool) {
	tb.Helper()
	limit := time.NewTimer(timeout)
	defer limit.Stop()
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for !holds() {
		select {
		case <-ticker.C:
		case <-limit.C:
			tb.Fatalf("not within %v: %s", timeout, what)
		}
	}
}
