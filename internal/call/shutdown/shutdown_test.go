package shutdown

import "testing"

func TestPhaseIncludesTheEarlierOnesAndIsEnteredOnce(t *testing.T) {
	for entered := Draining; entered <= Closed; entered++ {
		var s State
		if !s.Enter(entered) || s.Enter(entered) || s.Enter(entered-1) {
			t.Errorf("phase %d was not entered exactly once", entered)
		}
		for p := Draining; p <= Closed; p++ {
			if want := p <= entered; s.HasReached(p) != want || (s.Until(p).Err() != nil) != want {
				t.Errorf("in phase %d, phase %d is reached: %v, and its context says %v", entered, p, s.HasReached(p), s.Until(p).Err())
			}
		}
	}
}
