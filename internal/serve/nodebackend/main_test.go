package nodebackend_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
)

func TestMain(m *testing.M) {
	nodebackend.NewTable = raftlock.NewStateMachine
	goleak.VerifyTestMain(m)
}
