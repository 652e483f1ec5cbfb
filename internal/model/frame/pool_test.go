package frame

import "testing"

func TestRecycledFrameLeavesNothingBehind(t *testing.T) {
	var old, next Frame
	old.AddForward(&Forward{ID: 1})
	old.AddForward(&Forward{ID: 2})
	old.Recycle()
	next.AddForward(&Forward{ID: 3})
	old.AddForward(&Forward{ID: 4})
	if len(next.Forwards) != 1 || next.Forwards[0].ID != 3 {
		t.Fatalf("the next frame has %+v", next.Forwards)
	}
	for _, m := range next.Forwards[1:cap(next.Forwards)] {
		if m.ID != 0 {
			t.Errorf("its array still has forward %d", m.ID)
		}
	}
}
