package replica

import (
	"testing"
	"time"
)

// A renewal may lie unread at a leader in a long turn. The next leader must not count that time.
func TestPulseIsNoTimeInContact(t *testing.T) {
	l := newHarness(t, 3)
	leader, follower := l.leader(), l.nodes[1]
	l.acquire(leader, "a", "me", time.Minute)
	l.pass(testElection)
	term, contact := follower.r.term, follower.r.clock.contact
	leader.stopped = true
	for range 5 * testElectionTicks {
		for _, m := range leader.r.Pulse() {
			l.send(leader, m)
		}
		l.pass(testTick)
	}
	if follower.r.term != term || follower.r.lead != leader.id || follower.r.clock.contact != contact {
		t.Errorf("term %d became %d, the leader is %d, and %v count as contact", term, follower.r.term, follower.r.lead, follower.r.clock.contact-contact)
	}
}

// Its followers must be free to elect another.
func TestLeaderWhoseDiskHangsHasNoPulse(t *testing.T) {
	leader := newHarness(t, 3).leader()
	leader.r.disk.hangs = true
	leader.r.Begin(leader.r.now)
	if messages := leader.r.Pulse(); len(messages) > 0 {
		t.Errorf("it sends %v", messages)
	}
}

func TestPulseComesBackAfterShortTurns(t *testing.T) {
	l := newHarness(t, 3)
	r := l.leader().r
	for range 2 {
		pulses := 0
		for pulses < 1000 && len(r.Pulse()) > 0 {
			pulses++
		}
		if want := stallTimeouts * testElectionTicks; pulses != want {
			t.Errorf("%d pulses, want %d", pulses, want)
		}
		l.pass(2 * stallTimeouts * testElection)
	}
}
