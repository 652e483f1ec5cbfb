package history

import (
	"slices"
	"testing"
	"time"
)

// The disks of a majority hang for 5 s, and only reads are answered. A renewal could not
// have been made then, so the next leader may add that time to a grant.
func TestReadsDuringAStallAreNoService(t *testing.T) {
	const ms = time.Millisecond
	h := &History{Ops: []Op{
		{Call: Release, ClientID: "b", Lock: "other", Token: 9, From: 10 * ms, To: 5000 * ms, Outcome: Refused, Code: "LOCK_NOT_FOUND"},
		{Call: Acquire, ClientID: "a", RequestID: "r", Lock: "l", Token: 1, From: 0, To: ms, Outcome: OK, TTL: 3000 * ms, Expires: 3000 * ms},
	}}
	shownUntil(h, 1, 10*ms, 8000*ms, 9000*ms)
	busy := &History{Ops: slices.Clone(h.Ops)}
	h.Ops = slices.DeleteFunc(h.Ops, func(o Op) bool { return o.Call != Look && o.Outcome == OK && o.From > 0 && o.From < 5000*ms })
	if v := h.Check(Bounds{}).Violations; len(v) > 0 {
		t.Errorf("%d violations, the first: %v", len(v), v[0])
	}
	if busy.Check(Bounds{}).Broken[Expiry] == 0 {
		t.Error("one slow call excuses a late end, although changes were made")
	}
	if h.Ops = h.Ops[1:]; h.Check(Bounds{}).Broken[Expiry] == 0 {
		t.Error("a late end is excused, although no call was slow")
	}
}

// For 2 s there are only reads, and then the leader dies. The next one goes on from the
// last entry, so the grant ends later by those 2 s, and by the outage.
func TestQuietTimeBeforeAnOutageIsNoService(t *testing.T) {
	const ms = time.Millisecond
	busy := &History{Ops: []Op{
		{Call: Acquire, ClientID: "a", RequestID: "r", Lock: "l", Token: 1, From: 0, To: ms, Outcome: OK, TTL: 3000 * ms, Expires: 3000 * ms},
	}}
	shownUntil(busy, 1, 10*ms, 5500*ms, 7000*ms)
	without := func(h *History, drop func(Op) bool) *History {
		return &History{Ops: slices.DeleteFunc(slices.Clone(h.Ops), drop)}
	}
	outage := func(o Op) bool { return o.From > 2000*ms && o.From < 2500*ms }
	quiet := without(busy, func(o Op) bool { return o.Call == Renew && o.From <= 2000*ms })
	if v := without(quiet, outage).Check(Bounds{}).Violations; len(v) > 0 {
		t.Errorf("%d violations, the first: %v", len(v), v[0])
	}
	if without(busy, outage).Check(Bounds{}).Broken[Expiry] == 0 {
		t.Error("an outage excuses the time before it, although changes were made")
	}
	if quiet.Check(Bounds{}).Broken[Expiry] == 0 {
		t.Error("quiet time excuses a late end, although there was no outage")
	}
}
