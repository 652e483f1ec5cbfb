package integration_test

import (
	"runtime"
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	testsize.CollectLess()
	// In a bubble few goroutines can run at once, so a second processor mostly spins.
	// The long run keeps it, for the interleavings that it adds.
	if !testsize.Long() {
		runtime.GOMAXPROCS(1)
	}
	goleak.VerifyTestMain(m)
}
