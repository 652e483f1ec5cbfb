package replica

import (
	"testing"

	"github.com/raftlock/raftlock/internal/model/command"
)

// A second Cancel must not say that a proposed call had no effect.
func TestCallMayBeCancelledTwice(t *testing.T) {
	c := arrived(command.Acquire, "me")
	c.take()
	for try := range 2 {
		if !c.Cancel() || !c.IsCancelled() || c.untake() {
			t.Errorf("after Cancel %d, the call is not both proposed and cancelled", try+1)
		}
	}
}
