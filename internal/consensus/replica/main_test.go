package replica_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/consensus/replica"
)

func TestMain(m *testing.M) {
	replica.NewTable = raftlock.NewStateMachine
	goleak.VerifyTestMain(m)
}
