package loop

import (
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/consensus/replica"
)

// Answers that came over a stream count, though it has ended in the same turn.
func TestAnswersBeforeTheEndOfTheirStream(t *testing.T) {
	box := newInbox(clock.Clock{})
	var order []string
	note := func(what string) func(*replica.Replica) {
		return func(*replica.Replica) { order = append(order, what) }
	}
	box.receive(received{do: note("answer")}, new(Stream), 1) // stands for a frame
	box.inOrder(note("end"))
	box.request(request{do: note("rare")})
	in, _ := box.take(arrivals{})
	if err := in.handIn(nil); err != nil || strings.Join(order, " ") != "rare answer end" {
		t.Errorf("the order is %v, %v", order, err)
	}
}

// The loop may be blocked for long, as in its host's logger. Meanwhile callers give up, and try again.
func TestCallsThatWereGivenUpDoNotPileUp(t *testing.T) {
	box := newInbox(clock.Clock{})
	var waiting []*replica.Call
	for i := range 100 * manyCalls {
		c := new(replica.Call)
		if box.call(c); i%100 == 0 {
			waiting = append(waiting, c)
		} else {
			c.Cancel()
		}
	}
	in, _ := box.take(arrivals{})
	if len(in.calls) > 4*manyCalls {
		t.Errorf("%d calls are kept, although only %d wait", len(in.calls), len(waiting))
	}
	if !slices.Equal(slices.DeleteFunc(in.calls, (*replica.Call).IsCancelled), waiting) {
		t.Error("calls that wait were lost, or changed their order")
	}
}
