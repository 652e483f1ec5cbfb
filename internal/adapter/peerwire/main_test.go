package peerwire

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	testsize.Parallel(4)
	goleak.VerifyTestMain(m)
}
