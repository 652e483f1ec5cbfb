package history

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// seedCount is how many of n random histories a test looks at.
func seedCount(n int) int { return testsize.Pick(n/20, n) }

// Correct histories break no rule, whatever was lost, late and without a leader
// in them; and they are long enough for every rule to have something to say.
func TestCorrectHistories(t *testing.T) {
	testsize.OneGoroutine(t)
	seeds := seedCount(1000)
	compared := map[Rule]int{}
	for seed := range uint64(seeds) {
		report := simulate(seed, sound).Check(Bounds{})
		if err := report.Err(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for rule, n := range report.Compared {
			compared[rule] += n
		}
	}
	for _, rule := range Rules() {
		if compared[rule] < seeds/10 {
			t.Errorf("%s compared %d operations in %d histories", rule, compared[rule], seeds)
		}
	}
}

// A table that does one thing wrong is caught by the rule about it.
func TestBrokenTables(t *testing.T) {
	testsize.OneGoroutine(t)
	for f, rule := range map[fault]Rule{
		grantsTwice: MutualExclusion, repeatsTokens: UniqueTokens, shrinksTokens: GrowingTokens, expiresEarly: NotEarly,
		expiresLate: Expiry, revives: NoStaleToken, readsOld: NoStaleRead, servesBackward: QueueOrder,
		forgetsWaiters: WaitersServed, forgetsRequest: OneToken, foresees: NotUnasked,
	} {
		t.Run(fmt.Sprint(rule), func(t *testing.T) {
			caught := 0
			others := map[Rule]int{}
			seeds := testsize.Pick(10, 30)
			for seed := range uint64(seeds) {
				report := simulate(seed, f).Check(Bounds{})
				if report.Broken[rule] > 0 {
					caught++
				}
				for _, other := range slices.Sorted(maps.Keys(report.Broken)) {
					others[other]++
				}
			}
			t.Logf("broken in %d histories: %v", seeds, others)
			if caught < (seeds+3)/4 {
				t.Errorf("caught in %d histories of %d", caught, seeds)
			}
		})
	}
}

// The bounds are what they are said to be.
func TestBoundsDefaults(t *testing.T) {
	got := Bounds{Late: -1}.withDefaults()
	want := Bounds{Late: time.Second, Quick: 100 * time.Millisecond, Keeps: 2 * time.Second, Echo: 10 * time.Second}
	if got != want {
		t.Errorf("%+v", got)
	}
}

// change is that somebody renews another lock, which shows that changes are made.
func change(at time.Duration) Op {
	return Op{Call: Renew, ClientID: "other", Lock: "another", Token: 1 << 40, From: at, To: at + time.Millisecond, Outcome: OK, TTL: time.Hour, Expires: at + time.Hour}
}

// shownUntil adds looks at lock "l" that show it held by "a" under a token until an
// instant, and free for a while after that.
func shownUntil(h *History, token int64, from, until, to time.Duration) {
	const ms = time.Millisecond
	for at := from; at < to; at += 10 * ms {
		h.Ops = append(h.Ops, Op{Call: Look, Lock: "l", From: at, To: at + ms, Outcome: OK,
			Seen: []Sight{{Lock: "l", Owner: "a", Held: at < until, Token: token}}}, change(at))
	}
}

// The first attempt of a renewal reaches a member whose way to the leader hangs, and
// its connection breaks; the second one, at another member, is answered within 3 ms.
// 2.9 s later the leader hears of the first one, too: a renewal never shortens, so
// that the grant ends 3 s after that.
func TestLateAttemptOfRenewal(t *testing.T) {
	const ms = time.Millisecond
	h := &History{Ops: []Op{
		{Call: Acquire, ClientID: "a", RequestID: "r", Lock: "l", Token: 1, From: 0, To: ms, Outcome: OK, TTL: 3000 * ms, Expires: 3000 * ms},
		{Call: Renew, ClientID: "a", Lock: "l", Token: 1, From: 500 * ms, To: 503 * ms, Outcome: OK, TTL: 3000 * ms, Expires: 3500 * ms},
	}}
	shownUntil(h, 1, 600*ms, 6400*ms, 7000*ms)
	if v := h.Check(Bounds{}).Violations; len(v) > 0 {
		t.Errorf("%d violations, the first: %v", len(v), v[0])
	}
	h.Ops = h.Ops[:2]
	shownUntil(h, 1, 600*ms, 30_000*ms, 30_000*ms)
	if r := h.Check(Bounds{}); r.Broken[Expiry] == 0 {
		t.Error("a grant is held for ever by a renewal")
	}
}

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

// An Acquire without a RequestID is refused, and the next one is granted; then an
// attempt of the first comes late, and prolongs the grant of the second.
func TestLateAttemptOfEarlierAcquire(t *testing.T) {
	const ms = time.Millisecond
	h := &History{Ops: []Op{
		{Call: Acquire, ClientID: "a", Lock: "l", From: 0, To: ms, Outcome: Refused, Code: "LOCK_HELD", TTL: 9000 * ms},
		{Call: Acquire, ClientID: "a", Lock: "l", Token: 1, From: 500 * ms, To: 503 * ms, Outcome: OK, TTL: 100 * ms, Expires: 600 * ms},
	}}
	shownUntil(h, 1, 510*ms, 15_000*ms, 16_000*ms)
	if v := h.Check(Bounds{}).Violations; len(v) > 0 {
		t.Errorf("%d violations, the first: %v", len(v), v[0])
	}
	h.Ops[0].ClientID = "b"
	if r := h.Check(Bounds{}); r.Broken[Expiry] == 0 {
		t.Error("another's attempt prolongs a grant")
	}
}

// EnqueueWaiter wins a grant with the cluster's default TTL. An Acquire then gets that grant,
// but cannot read its end. Its own TTL is no bound.
func TestUntoldEndOfAnEnqueuedGrant(t *testing.T) {
	const ms = time.Millisecond
	h := &History{Ops: []Op{
		{Call: Enqueue, ClientID: "a", Lock: "l", From: 0, To: ms, Outcome: OK, Wait: true, Timeout: 1000 * ms},
		{Call: Acquire, ClientID: "a", Lock: "l", Token: 1, From: 100 * ms, To: 500 * ms, Outcome: OK, TTL: 400 * ms, Expires: 100 * ms},
	}}
	shownUntil(h, 1, 510*ms, 25_000*ms, 26_000*ms)
	if v := h.Check(Bounds{}).Violations; len(v) > 0 {
		t.Errorf("%d violations, the first: %v", len(v), v[0])
	}
	h.Ops[1].Expires = 1000 * ms
	if h.Check(Bounds{}).Broken[Expiry] == 0 {
		t.Error("an end that was told is no bound")
	}
	h.Ops[1].Expires, h.Ops[0].ClientID = 100*ms, "b"
	if h.Check(Bounds{}).Broken[Expiry] == 0 {
		t.Error("another's wait excuses a late end")
	}
}
