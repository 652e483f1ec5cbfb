package peers_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/peers"
)

func TestMain(m *testing.M) {
	peers.NewTable = raftlock.NewStateMachine
	goleak.VerifyTestMain(m)
}
