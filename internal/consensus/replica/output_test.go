package replica

import (
	"testing"
)

// One broken stream can end a million waits. The room for those answers must not stay.
func TestOutputKeepsNoRoomOfABurst(t *testing.T) {
	for answers, kept := range map[int]bool{maxBatchCommands: true, 10 * maxBatchCommands: false} {
		out := Output{Forwards: make([]Outgoing, answers)}
		if out.reset(); (cap(out.Forwards) > 0) != kept {
			t.Errorf("after %d answers, there is room for %d", answers, cap(out.Forwards))
		}
	}
}
