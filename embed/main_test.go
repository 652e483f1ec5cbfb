package embed_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/internal/testsize"
)

func TestMain(m *testing.M) {
	testsize.Parallel(testsize.Raced(2, 6))
	goleak.VerifyTestMain(m)
}
