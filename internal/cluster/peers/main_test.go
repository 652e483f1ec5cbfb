package peers_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/cluster/peers"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	peers.NewTable = raftlock.NewStateMachine
	walstore.UseSegmentSize(testsize.Segment())
	testsize.CollectLess()
	goleak.VerifyTestMain(m)
}
