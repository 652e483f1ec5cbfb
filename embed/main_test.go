package embed_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	walstore.UseSegmentSize(testsize.Segment())
	testsize.Parallel(testsize.Raced(2, 6))
	goleak.VerifyTestMain(m)
}
