package embed_test

import (
	"flag"
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	testsize.Parallel(testsize.Raced(2, 6))
	flag.Parse()
	if os.Getenv("TEST_CACHE_IN_MEMORY") == "" { // that child measures the size that a member chooses
		walstore.UseSegmentSize(testsize.Segment())
	}
	goleak.VerifyTestMain(m)
}
