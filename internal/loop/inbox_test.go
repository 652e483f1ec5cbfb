package loop

import (
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/clock"
	"github.com/raftlock/raftlock/internal/replica"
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
	box.request(note("rare"))
	in, _ := box.take(arrivals{})
	if err := in.handIn(nil); err != nil || strings.Join(order, " ") != "rare answer end" {
		t.Errorf("the order is %v, %v", order, err)
	}
}
