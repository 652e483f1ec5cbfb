package instance

import (
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	testsize.InBubbles()
	m.Run()
}
