package peers_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/peers"
	"github.com/raftlock/raftlock/internal/testsize"
	"github.com/raftlock/raftlock/internal/walstore"
)

func TestMain(m *testing.M) {
	peers.NewTable = raftlock.NewStateMachine
	walstore.UseSegmentSize(testsize.Segment())
	testsize.CollectLess()
	goleak.VerifyTestMain(m)
}
