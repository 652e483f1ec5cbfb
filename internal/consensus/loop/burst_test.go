package loop

import (
	"testing"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/consensus/replica"
)

func TestCallsOfABurstWakeTheLoopAtItsEnd(t *testing.T) {
	in := newInbox(clock.Clock{})
	woken := func() bool {
		select {
		case <-in.wake:
			return true
		default:
			return false
		}
	}
	in.burst(1)
	in.burst(1)
	for range 2 {
		if in.call(new(replica.Call)); woken() {
			t.Error("a call wakes the loop during a burst")
		}
		if in.burst(-1); !woken() {
			t.Error("the end of a burst does not wake the loop")
		}
	}
	if in.call(new(replica.Call)); !woken() {
		t.Error("a call after the bursts does not wake the loop")
	}
}
