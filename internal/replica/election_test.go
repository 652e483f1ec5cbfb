package replica

import "testing"

// A member may be closed just after it was elected, as when two members are stopped together.
func TestLeaderThatIsStartingHandsOver(t *testing.T) {
	l := newHarness(t, 3)
	l.leader().r.HandOver()
	next := l.node(2)
	for range 100 {
		if next.r.leads() {
			break
		}
		for _, n := range l.nodes {
			l.turn(n, 0)
		}
	}
	if !next.r.leads() || next.r.leader.serving() {
		t.Fatal("node 2 is not a leader that is starting")
	}
	next.r.HandOver()
	l.settle()
	if l.leader() == next {
		t.Error("it has kept the leadership")
	}
}
