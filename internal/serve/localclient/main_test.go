package localclient_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/serve/localclient"
)

func TestMain(m *testing.M) {
	localclient.NewTable = raftlock.NewStateMachine
	goleak.VerifyTestMain(m)
}
