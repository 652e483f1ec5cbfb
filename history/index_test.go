package history

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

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

// What each operation guarantees: to the end that its answer promised, less 0.1 %
// for clocks, or for its TTL since it was called, if that is later and it is known
// which call the TTL counts from; and not beyond the call of what may have ended
// the grant.
func TestGuarantees(t *testing.T) {
	const s = time.Second
	acquire := func(request string, outcome Outcome, from, to, expires time.Duration) Op {
		op := Op{Call: Acquire, From: from, To: to, Outcome: outcome, Lock: "a", ClientID: "A", RequestID: request, TTL: 10 * s}
		if outcome == OK {
			op.Token, op.Expires = 5, expires
		}
		return op
	}
	of := func(call Call, outcome Outcome, from, to time.Duration) Op {
		op := Op{Call: call, From: from, To: to, Outcome: outcome, Lock: "a", ClientID: "A", Token: 5}
		if call == Renew {
			op.TTL, op.Expires = 10*s, from+10*s
		}
		return op
	}
	// What is left of 10 s another clock may have measured since all 10 s were left.
	promised := func(expires time.Duration) time.Duration { return expires - 10*s/drift }
	first := acquire("r", OK, 0, s, 10*s)
	withdrawal := Op{Call: Cancel, From: 3 * s, To: 4 * s, Outcome: OK, Lock: "a", ClientID: "A", RequestID: "r"}
	otherWithdrawal := withdrawal
	otherWithdrawal.RequestID = "another"
	for name, c := range map[string]struct {
		ops  []Op
		want []time.Duration
	}{
		"nothing": {nil, []time.Duration{}},
		"a grant": {[]Op{first}, []time.Duration{promised(10 * s)}},
		"one that had to wait lasts as long as its answer says": {
			[]Op{acquire("r", OK, 0, 20*s, 30*s)}, []time.Duration{promised(30 * s)},
		},
		"one whose answer promises nothing lasts for its TTL": {
			[]Op{acquire("r", OK, 0, s, 0)}, []time.Duration{atLeast(10 * s)},
		},
		"of two calls nobody knows which the TTL counts from": {
			[]Op{acquire("r", OK, 0, s, 0), acquire("r", OK, 2*s, 3*s, 0)}, []time.Duration{0, 2 * s},
		},
		"a renewal": {
			[]Op{first, of(Renew, OK, 5*s, 6*s)}, []time.Duration{promised(10 * s), promised(15 * s)},
		},
		"a renewal that was refused, and one that is open": {
			[]Op{first, of(Renew, Refused, 5*s, 6*s), of(Renew, Open, 5*s, 0)}, []time.Duration{promised(10 * s), 0, 0},
		},
		"released": {
			[]Op{first, of(Release, OK, 3*s, 4*s)}, []time.Duration{3 * s, 0},
		},
		"perhaps released, and renewed after that": {
			[]Op{first, of(Renew, OK, 2*s, 3*s), of(Release, Unknown, 4*s, 5*s)}, []time.Duration{4 * s, 4 * s, 0},
		},
		"a release that was refused ends nothing": {
			[]Op{first, of(Release, Refused, 3*s, 4*s)}, []time.Duration{promised(10 * s), 0},
		},
		"withdrawn": {[]Op{first, withdrawal}, []time.Duration{3 * s, 0}},
		"another call withdrawn": {
			[]Op{first, otherWithdrawal}, []time.Duration{promised(10 * s), 0},
		},
		"asked for again, and perhaps withdrawn with that": {
			[]Op{first, acquire("r", Unknown, 2*s, 3*s, 0)}, []time.Duration{2 * s, 0},
		},
		"a plain call is never withdrawn": {
			[]Op{acquire("", OK, 0, s, 10*s), acquire("", Unknown, 2*s, 3*s, 0)}, []time.Duration{promised(10 * s), 0},
		},
		"a look": {
			[]Op{{Call: Look, From: 0, To: s, Outcome: OK, Lock: "a", Seen: []Sight{{Lock: "a", Owner: "A", Held: true, Token: 5}}}},
			[]time.Duration{0},
		},
	} {
		h := &History{Ops: c.ops}
		if got := h.Guarantees(); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// A guarantee lies within its operation's own words, in whatever history; no other
// operation has one.
func TestGuaranteesAreBounded(t *testing.T) {
	testsize.OneGoroutine(t)
	for seed := range uint64(20) {
		h := simulate(seed, sound)
		ends := h.Guarantees()
		if len(ends) != len(h.Ops) {
			t.Fatalf("%d guarantees for %d operations", len(ends), len(h.Ops))
		}
		some := 0
		for i := range h.Ops {
			o := &h.Ops[i]
			if !o.extends() {
				if ends[i] != 0 {
					t.Errorf("seed %d: operation %d guarantees until %v", seed, i+1, ends[i])
				}
				continue
			}
			if ends[i] > o.From {
				some++
			}
			if most := max(o.Expires, o.From+o.TTL); ends[i] > most {
				t.Errorf("seed %d: operation %d guarantees until %v, and promises %v", seed, i+1, ends[i], most)
			}
		}
		if some == 0 {
			t.Errorf("seed %d: nothing is guaranteed", seed)
		}
	}
}

// What clients saw of a correct cluster, and the rules once held against it.
func TestSilence(t *testing.T) {
	ms := func(n int) time.Duration { return time.Duration(n) * time.Millisecond }
	acquire := func(who string, from, to time.Duration, ttl time.Duration, token int64) Op {
		return Op{Call: Acquire, Outcome: OK, Lock: "a", ClientID: who, RequestID: "r", From: from, To: to, TTL: ttl, Expires: to + ttl, Wait: true, Timeout: time.Minute, Token: token}
	}
	queue := Op{Call: Look, Outcome: OK, Lock: "a", From: ms(20), To: ms(21), Seen: []Sight{{Lock: "a", Owner: "first", Held: true, Token: 1, Waiters: 2, Queue: []Place{{"away"}, {"next"}}}}}
	late := acquire("away", ms(10), ms(900), ms(50), 2)
	late.Expires = ms(500)
	var looks []Op // often enough to show that the cluster serves
	for at := ms(50); at < ms(3000); at += ms(50) {
		looks = append(looks, Op{Call: Look, Outcome: OK, Lock: "a", From: at, To: at + 1, Seen: []Sight{{Lock: "a", Owner: "first", Held: true, Token: 1}}})
	}
	for name, ops := range map[string][]Op{
		"a waiter's first grant ends before it hears of it, and it asks again": {
			acquire("first", 0, 1, ms(30), 1), acquire("away", ms(10), ms(300), ms(50), 4), acquire("next", ms(11), ms(90), ms(100), 3), queue,
		},
		"a release that is proposed before a look and made after it lets a waiter win unheard": {
			acquire("first", 0, 1, time.Minute, 1), acquire("away", ms(10), ms(300), ms(50), 4), acquire("next", ms(11), ms(68), ms(100), 3), queue,
			{Call: Release, Outcome: OK, Lock: "a", ClientID: "first", Token: 1, From: ms(15), To: ms(30)},
		},
		"reads are served while a majority of the disks hangs, and the end of a grant is not made": append([]Op{
			acquire("first", 0, 1, ms(50), 1),
		}, looks...),
		"of two calls of a request one is cancelled before it is proposed, and takes the other's grant with it": {
			acquire("first", 0, 1, time.Minute, 1),
			{Call: Acquire, Outcome: Failed, Code: "TIMEOUT", Lock: "a", ClientID: "first", RequestID: "r", From: 0, To: ms(100), TTL: time.Minute},
			acquire("next", ms(11), ms(101), time.Minute, 2),
		},
		"a renewal is made, its answer lost, and made again too late": append([]Op{
			acquire("first", 0, 1, ms(50), 1),
			{Call: Renew, Outcome: Refused, Code: "LOCK_NOT_HELD", Lock: "a", ClientID: "first", Token: 1, From: ms(40), To: ms(9000), TTL: 8 * time.Second},
		}, looks...),
		"a clock that goes wrong measures how long a grant has been over": {
			late, acquire("next", ms(400), ms(500)-1, ms(50), 3),
		},
	} {
		t.Run(name, func(t *testing.T) {
			if err := (&History{Ops: ops}).Check(Bounds{}).Err(); err != nil {
				t.Error(err)
			}
		})
	}
}

// Each file of testdata has one fault, planted in its last operation: the rule of
// its name finds it, names it, and no other rule says a word. Without that
// operation the history is correct.
func TestPlantedFaults(t *testing.T) {
	files, err := filepath.Glob("testdata/*.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	missing := map[Rule]bool{}
	for _, rule := range Rules() {
		missing[rule] = true
	}
	for _, name := range files {
		var rule Rule
		for _, r := range Rules() {
			if strings.HasPrefix(filepath.Base(name), strings.ReplaceAll(string(r), " ", "_")) {
				rule = r
			}
		}
		delete(missing, rule)
		h := readFile(t, name)
		report := h.Check(Bounds{})
		if got := slices.Collect(maps.Keys(report.Broken)); len(got) != 1 || got[0] != rule || report.Err() == nil {
			t.Errorf("%s breaks %v: %v", name, got, report.Err())
			continue
		}
		v := report.Violations[0]
		last := len(h.Ops) - 1
		if v.First == v.Second || v.First != last && v.Second != last {
			t.Errorf("%s: names operations %d and %d of %d", name, v.First+1, v.Second+1, len(h.Ops))
		}
		if v.First < 0 || !strings.Contains(v.Text, "operation ") || !strings.Contains(report.Err().Error(), string(rule)) {
			t.Errorf("%s: says %v", name, report.Err())
		}
		before := History{Ops: h.Ops[:last]}
		if report := before.Check(Bounds{}); report.Err() != nil {
			t.Errorf("%s without its last operation: %v", name, report.Err())
		}
	}
	if len(missing) > 0 {
		t.Errorf("no fault is planted for %v", slices.Collect(maps.Keys(missing)))
	}
}

// BenchmarkCheck checks histories of different lengths: the time for one operation
// must not grow with them but for a logarithm. All are of one lock: one with
// renewals, looks at its queue, and holders that come one after the other; and
// those of one identity that wins it over and over, in the ways in which its calls
// may mean something for each of its grants.
func BenchmarkCheck(b *testing.B) {
	for _, of := range []struct {
		name string
		make func(n int) *History
	}{{"relay", relay}, {"plain", plain}, {"unknown", unknown}, {"withdrawn", withdrawn}} {
		for _, n := range []int{1e3, 1e4, 2e4, 4e4, 1e5} {
			b.Run(fmt.Sprint(of.name, "/", n), func(b *testing.B) {
				h := of.make(n)
				if err := h.Check(Bounds{}).Err(); err != nil {
					b.Fatal(err)
				}
				b.ReportAllocs()
				for b.Loop() {
					h.Check(Bounds{})
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/operation")
			})
		}
	}
}

// plain is a history of n operations in which one identity takes one lock and
// gives it back.
func plain(n int) *History {
	h := &History{}
	for token := int64(1); len(h.Ops) < n; token++ {
		at := time.Duration(token) * time.Millisecond
		h.Ops = append(h.Ops,
			Op{Call: Acquire, From: at, To: at + 10, Outcome: OK, Lock: "a", ClientID: "c", TTL: time.Second, Token: token},
			Op{Call: Release, From: at + 20, To: at + 30, Outcome: OK, Lock: "a", ClientID: "c", Token: token})
	}
	return h
}

// unknown is plain with a call that has no answer beside each.
func unknown(n int) *History {
	h := plain(n / 3 * 2)
	for _, o := range h.Ops {
		if o.Call == Acquire {
			o.Outcome, o.Token = Unknown, 0
			h.Ops = append(h.Ops, o)
		}
	}
	return h
}

// withdrawn is plain with a RequestID that is used again for each, and withdrawn.
func withdrawn(n int) *History {
	h := plain(n)
	for i := range h.Ops {
		o := &h.Ops[i]
		o.RequestID = "r"
		if o.Call == Release {
			o.Call, o.Token = Cancel, 0
		}
	}
	return h
}

// relay is a history of n operations in which holders hand one lock on.
func relay(n int) *History {
	h := &History{}
	const ms = time.Millisecond
	for token := int64(1); len(h.Ops) < n; token++ {
		at := time.Duration(token) * 10 * ms
		me, next := fmt.Sprint("c", token), fmt.Sprint("c", token+1)
		h.Ops = append(h.Ops,
			Op{Call: Acquire, From: at - 9*ms, To: at + ms, Outcome: OK, Lock: "a", ClientID: me, RequestID: "r", TTL: time.Second, Wait: true, Token: token, Expires: at + time.Second},
			Op{Call: Renew, From: at + 2*ms, To: at + 3*ms, Outcome: OK, Lock: "a", ClientID: me, TTL: time.Second, Token: token, Expires: at + time.Second},
			Op{Call: Look, From: at + 4*ms, To: at + 5*ms, Outcome: OK, Lock: "a", Seen: []Sight{
				{Lock: "a", Owner: me, Held: true, Token: token, Waiters: 1, Queue: []Place{{next}}}}},
			Op{Call: Write, From: at + 5*ms, To: at + 6*ms, Outcome: OK, Lock: "a", Token: token},
			Op{Call: Release, From: at + 7*ms, To: at + 8*ms, Outcome: OK, Lock: "a", ClientID: me, Token: token, Promoted: true},
		)
	}
	return h
}

// seedCount is how many of n random histories a test looks at.
func seedCount(n int) int { return testsize.Pick(n/20, n) }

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
