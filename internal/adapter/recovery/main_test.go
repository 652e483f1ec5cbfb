package recovery_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	walstore.UseSegmentSize(segmentSize)
	testsize.Parallel(testsize.Raced(4, 8))
	goleak.VerifyTestMain(m)
}
