package integration_test

import (
	"flag"
	"runtime"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	testsize.InBubbles()
	goleak.VerifyTestMain(m)
}

var (
	allProcessors = runtime.GOMAXPROCS(0)
	costlyLeft    atomic.Int32
)

// costly runs a test at the end, beside the other costly ones. Together they use all processors,
// unless -cpu is given. scripts/race.sh says why the race detector keeps one.
func costly(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	costlyLeft.Add(1)
	t.Cleanup(func() {
		if costlyLeft.Add(-1) == 0 {
			runtime.GOMAXPROCS(before)
		}
	})
	t.Parallel()
	if !testsize.Race && flag.Lookup("test.cpu").Value.String() == "" {
		runtime.GOMAXPROCS(allProcessors)
	}
}
