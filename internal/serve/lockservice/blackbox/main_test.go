package blackbox_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	testsize.InBubbles()
	goleak.VerifyTestMain(m)
}
