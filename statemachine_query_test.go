package raftlock

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		pattern, s string
		want       bool
	}{
		{"", "", true}, {"", "a", false}, {"*", "", true}, {"*", "a/b", true}, {"**", "a", true},
		{"?", "", false}, {"?", "a", true}, {"?", "é", true}, {"??", "é", false}, {"?", "ab", false},
		{"a", "a", true}, {"a", "b", false}, {"a", "ab", false}, {"ab", "a", false},
		{"a*", "a", true}, {"a*", "abc", true}, {"a*", "ba", false}, {"*a", "ba", true}, {"*a", "ab", false},
		{"a*c", "abc", true}, {"a*c", "ac", true}, {"a*c", "abcb", false}, {"a*b*c", "aXbYbZc", true},
		{"*ab*ab", "ab", false}, {"*ab*ab", "abab", true}, {"*ab*ab", "aabxab", true},
		{"a?c*", "abcd", true}, {"a?c*", "acd", false}, {"*?", "", false}, {"*?", "é", true}, {"?*?", "a", false}, {"?*?", "aé", true},
		{"ö*", "öl", true}, {"*ß", "aß", true}, {"a*é?z", "a—éxz", true},
		{"[a]", "a", false}, {"[a]", "[a]", true}, {`\*`, `\x`, true}, {"a.c", "abc", false}, {"*", "\xff", true}, {"?", "\xff", true},
		{"*", "*", true}, {"?*", "*?", true}, {"a\n*", "a\nb", true},
	} {
		if got := match(c.pattern, c.s); got != c.want {
			t.Errorf("match(%q, %q) = %v", c.pattern, c.s, got)
		}
		if got := match(collapseStars(c.pattern), c.s); got != c.want {
			t.Errorf("match(squeeze(%q), %q) = %v", c.pattern, c.s, got)
		}
	}
}

// The matcher agrees with package regexp.
func TestMatchAgrees(t *testing.T) {
	rng := rand.New(rand.NewPCG(7, 8))
	pick := func(alphabet string, n int) string {
		runes := []rune(alphabet)
		out := make([]rune, rng.IntN(n))
		for i := range out {
			out[i] = runes[rng.IntN(len(runes))]
		}
		return string(out)
	}
	for range 20_000 {
		pattern, s := pick("aé*?*", 8), pick("aéb", 9)
		re := regexp.QuoteMeta(pattern)
		re = strings.NewReplacer(`\*`, `(?s:.*)`, `\?`, `(?s:.)`).Replace(re)
		if want := regexp.MustCompile("^(?:" + re + ")$").MatchString(s); match(collapseStars(pattern), s) != want {
			t.Fatalf("match(%q, %q) = %v", pattern, s, !want)
		}
	}
}

// What makes a naive matcher run for ever costs nothing here. The bound is some
// thousand times what it takes.
func TestMatchDoesNotBlowUp(t *testing.T) {
	s := strings.Repeat("a", 256)
	start := time.Now()
	for range 100 {
		for _, pattern := range []string{
			strings.Repeat("a*", 128) + "b", strings.Repeat("*a", 200) + "b", strings.Repeat("*?", 250) + "b",
			collapseStars(strings.Repeat("*", 1<<16)) + "b", "*" + strings.Repeat("a", 128) + "b",
		} {
			if match(pattern, s) {
				t.Fatalf("%q matches", pattern)
			}
		}
	}
	if d := time.Since(start); d > time.Minute {
		t.Fatalf("took %v", d)
	}
}

// listing is a table of ten locks: a1…a5 held by A, with an end at 10 s, 20 s, …;
// b1…b3 free; c1, c2 held by "B" with waiters.
func listing(t *testing.T) *table {
	tab := newTable()
	e := &command.Entry{Stamp: 1, Wall: 7, Bounds: command.Bounds{Locks: 100, Waiters: 100, LockWaiters: 100}}
	add := func(c command.Command) { c.Arrival = 1; e.Commands = append(e.Commands, c) }
	for i := range 5 {
		add(command.Command{
			Kind: command.Acquire, Lock: fmt.Sprint("a", i+1), Client: "A", TTL: command.Span(i+1)*10*second - 1,
			Metadata: command.Metadata{{Key: "odd", Value: fmt.Sprint(i%2 == 0)}, {Key: "zone", Value: "x"}},
		})
	}
	for i := range 3 {
		add(command.Command{Kind: command.Acquire, Lock: fmt.Sprint("b", i+1), Client: "A", TTL: second})
		add(command.Command{Kind: command.Release, Lock: fmt.Sprint("b", i+1), Client: "A", Version: int64(6 + i)})
	}
	for i := range 2 {
		lock := fmt.Sprint("c", i+1)
		add(command.Command{Kind: command.Acquire, Lock: lock, Client: "B", Request: "r", TTL: 100 * second})
		for j := range 3 {
			add(command.Command{Kind: command.Acquire, Lock: lock, Client: fmt.Sprint("W", j), Wait: true, Timeout: 50 * second, Priority: int32(j)})
		}
	}
	for i, r := range tab.apply(e).Results {
		if r.Code != 1 {
			t.Fatalf("command %d: %v", i, r.Code)
		}
	}
	return tab
}

func ids(p *fsm.Page) string {
	var b strings.Builder
	for i, l := range p.Locks {
		if i > 0 {
			b.WriteByte(' ')
		}
		b.WriteString(l.ID)
	}
	return b.String()
}

func TestList(t *testing.T) {
	view := listing(t).clone()
	for _, c := range []struct {
		name  string
		q     fsm.Query
		want  string
		total int
		more  bool
	}{
		{"all", fsm.Query{}, "a1 a2 a3 a4 a5 b1 b2 b3 c1 c2", 10, false},
		{"a star is all", fsm.Query{Filter: fsm.Filter{ID: "**", Owner: "*"}}, "a1 a2 a3 a4 a5 b1 b2 b3 c1 c2", 10, false},
		{"prefix", fsm.Query{Filter: fsm.Filter{ID: "a*"}}, "a1 a2 a3 a4 a5", 5, false},
		{"whole id", fsm.Query{Filter: fsm.Filter{ID: "a"}}, "", 0, false},
		{"no wildcard", fsm.Query{Filter: fsm.Filter{ID: "b2"}}, "b2", 1, false},
		{"question mark", fsm.Query{Filter: fsm.Filter{ID: "?1"}}, "a1 b1 c1", 3, false},
		{"owner", fsm.Query{Filter: fsm.Filter{Owner: "B"}}, "c1 c2", 2, false},
		{"owner pattern needs an owner", fsm.Query{Filter: fsm.Filter{Owner: "?"}}, "a1 a2 a3 a4 a5 c1 c2", 7, false},
		{"held", fsm.Query{Filter: fsm.Filter{OnlyHeld: true}}, "a1 a2 a3 a4 a5 c1 c2", 7, false},
		{"contested", fsm.Query{Filter: fsm.Filter{OnlyContested: true}}, "c1 c2", 2, false},
		{"before, inclusive", fsm.Query{Filter: fsm.Filter{Before: 20 * second, HasBefore: true}}, "a1 a2", 2, false},
		{"after, inclusive", fsm.Query{Filter: fsm.Filter{After: 50 * second, HasAfter: true}}, "a5 c1 c2", 3, false},
		{"before and after", fsm.Query{Filter: fsm.Filter{Before: 40 * second, HasBefore: true, After: 20 * second, HasAfter: true}}, "a2 a3 a4", 3, false},
		{"a bound of 0 is a bound", fsm.Query{Filter: fsm.Filter{HasBefore: true}}, "", 0, false},
		{"metadata", fsm.Query{Filter: fsm.Filter{Metadata: command.Metadata{{Key: "odd", Value: "true"}}}}, "a1 a3 a5", 3, false},
		{"two pairs", fsm.Query{Filter: fsm.Filter{Metadata: command.Metadata{{Key: "odd", Value: "true"}, {Key: "zone", Value: "x"}}}}, "a1 a3 a5", 3, false},
		{"a pair that is nowhere", fsm.Query{Filter: fsm.Filter{Metadata: command.Metadata{{Key: "a", Value: "x"}}}}, "", 0, false},
		{"another value", fsm.Query{Filter: fsm.Filter{Metadata: command.Metadata{{Key: "zone", Value: "y"}}}}, "", 0, false},
		{"all filters", fsm.Query{Filter: fsm.Filter{ID: "*", Owner: "A", OnlyHeld: true, Metadata: command.Metadata{{Key: "odd", Value: "false"}}, After: 30 * second, HasAfter: true}}, "a4", 1, false},
		{"limit", fsm.Query{Limit: 3}, "a1 a2 a3", 10, true},
		{"limit of all", fsm.Query{Limit: 10}, "a1 a2 a3 a4 a5 b1 b2 b3 c1 c2", 10, false},
		{"offset", fsm.Query{Offset: 8}, "c1 c2", 10, false},
		{"offset behind the end", fsm.Query{Offset: 11, Limit: 1}, "", 10, false},
		{"offset and limit in a filter", fsm.Query{Filter: fsm.Filter{OnlyHeld: true}, Offset: 2, Limit: 2}, "a3 a4", 7, true},
		{"start after", fsm.Query{StartAfter: "b1", Limit: 2}, "b2 b3", 10, true},
		{"start after what is gone", fsm.Query{StartAfter: "a9"}, "b1 b2 b3 c1 c2", 10, false},
		{"start after, filtered: the total is of all", fsm.Query{Filter: fsm.Filter{OnlyHeld: true}, StartAfter: "a4", Limit: 2}, "a5 c1", 7, true},
		{"start after, in a prefix", fsm.Query{Filter: fsm.Filter{ID: "a*"}, StartAfter: "a4"}, "a5", 5, false},
		{"start after and offset", fsm.Query{StartAfter: "a4", Offset: 2, Limit: 1}, "b2", 10, true},
		{"bytes", fsm.Query{MaxBytes: 510}, "a1 a2 a3", 10, true},
		{"one lock is too large", fsm.Query{MaxBytes: 1, StartAfter: "a1"}, "a2", 10, true},
		{"the last lock is too large", fsm.Query{MaxBytes: 1, StartAfter: "c1"}, "c2", 10, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := view.List(&c.q)
			if got := ids(&p); got != c.want || p.Total != c.total || p.More != c.more {
				t.Errorf("got %q of %d, more %v; want %q of %d, more %v", got, p.Total, p.More, c.want, c.total, c.more)
			}
		})
	}
}

func TestListPageEnds(t *testing.T) {
	tab := newTable()
	fillTable(t, tab, benchIDs(2500), 1<<60)
	view := tab.clone()
	var got []string
	q := fsm.Query{Filter: fsm.Filter{OnlyHeld: true}}
	for pages := 1; ; pages++ {
		p := view.List(&q)
		if p.Total != 2500 || len(p.Locks) > pageLocks || p.More != (pages < 3) {
			t.Fatalf("page %d: %d of %d, more %v", pages, len(p.Locks), p.Total, p.More)
		}
		for _, l := range p.Locks {
			got = append(got, l.ID)
		}
		if !p.More {
			break
		}
		q.StartAfter = got[len(got)-1]
	}
	if len(got) != 2500 || !slices.IsSorted(got) {
		t.Fatalf("%d locks", len(got))
	}
	// Ten thousand names of waiters make a page of their own.
	long := queueUp(t, 10_000)
	p := long.clone().List(&fsm.Query{Waiters: true})
	if len(p.Locks) != 1 || len(p.Locks[0].Queue) != 10_000 || p.More {
		t.Fatalf("%d locks", len(p.Locks))
	}
}

// Limits.LockWaiters allows queues that do not fit into a message.
func TestLongQueueFitsIntoAMessage(t *testing.T) {
	const waiters = 13_000
	tab := newTable()
	e := &command.Entry{Stamp: 1, Bounds: command.Bounds{LockWaiters: waiters, Locks: 2, Waiters: waiters}}
	for i := range 1 + waiters {
		e.Commands = append(e.Commands, command.Command{
			Kind: command.Acquire, Lock: "L", Client: fmt.Sprintf("%0256d", i), Wait: true, TTL: 1 << 60, Timeout: 1 << 60,
		})
	}
	tab.apply(e)
	l := tab.clone().List(&fsm.Query{Waiters: true}).Locks[0]
	if size := listedSize(&l); size > 4<<20 {
		t.Errorf("the page has %d bytes", size)
	}
	if l.Waiters != waiters || len(l.Grants) != 1 {
		t.Errorf("%d wait, and %d holders are listed", l.Waiters, len(l.Grants))
	}
	if !slices.Equal(l.Queue, tab.waiters("L")[:10_000]) {
		t.Error("the list is not the start of the queue")
	}
	last := tab.waiters("L")[waiters-1:]
	part := tab.clone().DescribePart(l.Lock, func(client string) bool { return client == last[0].Client })
	if !slices.Equal(part.Queue, last) || len(part.Grants) != 0 {
		t.Errorf("the part of the last waiter has %d waiters and %d holders", len(part.Queue), len(part.Grants))
	}
}

func TestInfo(t *testing.T) {
	tab := listing(t)
	if l, ok := tab.Info("nothing"); ok || l.Held() || l.ID != "nothing" || l.Version != 0 {
		t.Errorf("found %v", l)
	}
	if l, ok := tab.Info("b1"); !ok || l.Held() || l.Version != 6 || l.End != 0 || l.Acquired != 0 || l.Modified != 7 {
		t.Errorf("free: %+v", l)
	}
	if l, ok := tab.Info("c1"); !ok || l.Owner != "B" || l.Request != "r" || l.End != 1+100*second || l.Waiters != 3 || l.Acquired != 7 {
		t.Errorf("held: %+v", l)
	}
	var queue []string
	for i, w := range tab.waiters("c1") {
		if int(w.Position) != i || w.Joined != 7 || w.Timeout != 1+50*second {
			t.Errorf("%+v", w)
		}
		queue = append(queue, w.Client)
	}
	if strings.Join(queue, " ") != "W2 W1 W0" {
		t.Errorf("queue %v", queue)
	}
	if tab.waiters("a1") != nil || tab.waiters("nothing") != nil {
		t.Error("waiters of a lock that has none")
	}
}

// What the sweep has not come to yet is read as free, and stays as it is.
func TestReadOfOverdueLock(t *testing.T) {
	tab := newTable()
	fillTable(t, tab, benchIDs(1020), second)
	if !tab.apply(&command.Entry{Stamp: 1 + second}).More { // the instant of all their ends
		t.Fatal("the sweep left nothing")
	}
	hash := tab.Hash()
	for i, id := range benchIDs(1020) {
		l, ok := tab.Info(id)
		if !ok || l.Held() || l.Request != "" || l.End != 0 || l.Acquired != 0 || l.Metadata != nil || l.Version != int64(i+1) {
			t.Fatalf("%+v", l)
		}
	}
	view := tab.clone()
	if p := view.List(&fsm.Query{Filter: fsm.Filter{OnlyHeld: true}}); p.Total != 0 {
		t.Fatalf("%d held", p.Total)
	}
	if p := view.List(&fsm.Query{Filter: fsm.Filter{Before: command.Never, HasBefore: true}}); p.Total != 0 {
		t.Fatalf("%d have an end", p.Total)
	}
	if tab.Hash() != hash || tab.HeldCount() != 20 {
		t.Fatal("a read changed the table")
	}
}

// Views are scanned while the table goes on: run with -race. Each must stay as
// it was when it was made.
func TestCloneStandsStill(t *testing.T) {
	tab := newTable()
	var wg sync.WaitGroup
	s := script{randomScript(11, 20_000)}
	for n := 0; len(s.rest) > 0; n++ {
		e := s.entry(tab.Now())
		for i := range e.Commands {
			aim(tab, &e.Commands[i])
		}
		tab.apply(e)
		if n%8 == 0 {
			view, want := tab.clone(), printState(tab)
			wg.Go(func() {
				for range 3 {
					view.List(&fsm.Query{Waiters: true})
					if got := printState(restore(view)); got != want {
						t.Errorf("the clone changed:\n%s\nwas\n%s", got, want)
					}
				}
			})
		}
	}
	wg.Wait()
	requireSound(t, tab, "at the end")
}

// The cache of recent locks never answers with what is gone, replaced or shared.
func TestLockTreeAgreesWithAMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(9, 10))
	tree, twin := newLockTree(), map[string]int64{}
	var views []lockTree
	var wants []map[string]int64
	for n := range 60_000 {
		id := fmt.Sprint(rng.IntN(8000)) // more than the cache has room for
		switch rng.IntN(4) {
		case 0:
			tree.drop(id)
			delete(twin, id)
		case 1, 2:
			l, _ := tree.get(id)
			l.id, l.version = id, int64(n)
			tree.put(&l)
			twin[id] = int64(n)
		default:
			l, ok := tree.get(id)
			if v, known := twin[id]; ok != known || l.version != v {
				t.Fatalf("%s reads %d %v, want %d %v", id, l.version, ok, v, known)
			}
		}
		if n%20_000 == 5 {
			want := map[string]int64{}
			for k, v := range twin {
				want[k] = v
			}
			views, wants = append(views, tree.clone()), append(wants, want)
		}
	}
	for i := range views {
		n := 0
		views[i].from("", func(l *lockRecord) bool {
			if wants[i][l.id] != l.version {
				t.Fatalf("clone %d: %s reads %d, want %d", i, l.id, l.version, wants[i][l.id])
			}
			n++
			return true
		})
		if n != len(wants[i]) {
			t.Fatalf("clone %d has %d locks", i, n)
		}
	}
}

func FuzzMatch(f *testing.F) {
	f.Add("a*b?", "axxby")
	f.Fuzz(func(t *testing.T, pattern, s string) {
		if match(pattern, s) != match(collapseStars(pattern), s) {
			t.Errorf("%q and %q differ on %q", pattern, collapseStars(pattern), s)
		}
		if !match("*"+pattern+"*", "x"+s) && match(pattern, s) {
			t.Errorf("%q matches %q, but not with stars around it", pattern, s)
		}
	})
}

// BenchmarkList scans a million locks, beside the loop.
func BenchmarkList(b *testing.B) {
	tab := newTable()
	fillTable(b, tab, benchIDs(1_000_000), 1<<60)
	view := tab.clone()
	for _, c := range []struct {
		name string
		q    fsm.Query
	}{
		{"page of all", fsm.Query{StartAfter: "bench/8"}},
		{"owner pattern", fsm.Query{Filter: fsm.Filter{Owner: "*-00000042?"}}},
		{"prefix", fsm.Query{Filter: fsm.Filter{ID: "bench/00*"}}},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				view.List(&c.q)
			}
		})
	}
	b.Run("clone", func(b *testing.B) {
		for b.Loop() {
			tab.clone()
		}
	})
}

// A page whose matches are not counted holds the same locks.
func TestUncountedPages(t *testing.T) {
	tbl := newTable()
	var commands []command.Command
	for i := range 500 {
		commands = append(commands, command.Command{Kind: command.Acquire, Lock: fmt.Sprintf("a%03d", i), Client: fmt.Sprint("c", i%3), Attempt: 1, TTL: 1e9})
	}
	tbl.apply(&command.Entry{Stamp: 1, Commands: commands, Bounds: command.Bounds{LockWaiters: 10, Locks: 1000, Waiters: 10}})
	v := tbl.clone()
	for _, f := range []fsm.Filter{{}, {Owner: "c1"}, {ID: "a*7"}, {ID: "a1*", Owner: "c?"}, {ID: "b*"}, {ID: "*9*"}} {
		for _, after := range []string{"", "Z", "a", "a099", "a1", "a250", "a499", "b"} {
			counted := v.List(&fsm.Query{Filter: f, StartAfter: after, Limit: 10})
			uncounted := v.List(&fsm.Query{Filter: f, StartAfter: after, Limit: 10, Uncounted: true})
			if !reflect.DeepEqual(counted.Locks, uncounted.Locks) || counted.More != uncounted.More {
				t.Errorf("%+v after %q: %d locks, %t; uncounted %d, %t", f, after, len(counted.Locks), counted.More, len(uncounted.Locks), uncounted.More)
			}
		}
	}
}

// A step is at most a fifth below the length that it stands for, whatever that is.
func TestHoldTimeOf(t *testing.T) {
	for _, us := range []int64{math.MinInt64, -1, 0, 1, 2} {
		if got := holdTimeOf(us).span(); got != 2000 {
			t.Errorf("%d µs: %d", us, got)
		}
	}
	random := testsize.Rand(t)
	for range 10_000 {
		us := random.Int64() >> random.IntN(62)
		got, want := holdTimeOf(us).span(), command.Span(min(max(us, 2), int64(command.Never)/1000)*1000)
		if us < 1<<60 && (got > want || got < want/5*4) {
			t.Fatalf("%d µs: %d", us, got)
		}
	}
	if holdTimeOf(math.MaxInt64).span() < command.Span(100*365*24*time.Hour) {
		t.Error("the longest length is short")
	}
}

// What is usual follows what happens, within a few times, up and down.
func TestUsualHoldFollows(t *testing.T) {
	var h holdTime
	for _, us := range []int64{1_000, 60_000_000, 20_000} {
		for range 12 {
			h = h.after(us)
		}
		if got := int64(h.span()) / 1000; got < us/2 || got > 2*us {
			t.Errorf("after many holds of %d µs: %d", us, got)
		}
	}
}

// The table knows how long a lock was held, also over a promotion and an expiry,
// and so does one that was loaded, from then on.
func TestUsualHoldOfTheTable(t *testing.T) {
	tbl := newTable()
	wall := int64(1_000_000)
	apply := func(after time.Duration, commands ...command.Command) fsm.Outcome {
		wall += after.Microseconds()
		for i := range commands {
			c := &commands[i]
			c.Lock, c.Attempt, c.TTL, c.Timeout = "a", 1, command.Span(time.Minute), command.Span(time.Hour)
		}
		at := tbl.Now().Plus(command.Span(after))
		return tbl.apply(&command.Entry{Stamp: at, Wall: wall, Commands: commands, Bounds: command.Bounds{LockWaiters: 10, Locks: 10, Waiters: 10}})
	}
	apply(0, command.Command{Kind: command.Acquire, Client: "A"}, command.Command{Kind: command.Acquire, Client: "B", Wait: true})
	if tbl.UsualHold("a") != 0 || tbl.UsualHold("b") != 0 {
		t.Error("something is usual before the first hold has ended")
	}
	out := apply(time.Second, command.Command{Kind: command.Release, Client: "A", Version: 1})
	if out.Granted != 1 || out.Ended != 1 || out.Expired != 0 || out.HeldFor != 1e6 {
		t.Errorf("a promotion: %+v", out)
	}
	near := func(want time.Duration) {
		t.Helper()
		if got := time.Duration(tbl.UsualHold("a")); got > want || got < want*3/4 {
			t.Errorf("usually %v, want %v", got, want)
		}
	}
	near(time.Second)
	out = apply(time.Minute)
	if out.Granted != 0 || out.Ended != 1 || out.Expired != 1 || out.HeldFor != 60e6 {
		t.Errorf("an expiry: %+v", out)
	}
	if got := time.Duration(tbl.UsualHold("a")); got < 2*time.Second || got > 10*time.Second {
		t.Errorf("after a long hold: usually %v", got)
	}
	tbl = restore(tbl.clone())
	out = apply(time.Second, command.Command{Kind: command.Acquire, Client: "A"})
	if out.Granted != 1 || out.Ended != 0 {
		t.Errorf("a grant: %+v", out)
	}
}

// One lock can have 10 000 shares, and a pattern can take long for each.
func TestListingIsGivenUpBetweenShares(t *testing.T) {
	tab := newTable()
	e := roomyEntry(0, readersOf("a", 100, twinSecond)...)
	tab.apply(&e)
	compared := 0
	tab.View().List(&fsm.Query{
		Filter:  fsm.Filter{Owner: "nobody", OwnerName: func(owner string) string { compared++; return owner }},
		GivenUp: func() bool { return compared >= 10 },
	})
	if compared != 10 {
		t.Errorf("%d owners were compared, want 10", compared)
	}
}

func TestSurveyOfAnUnchangedRevisionVisitsNoRecord(t *testing.T) {
	forLogs(t, logCount(2000, 200), makeLog, func(log []command.Entry) string {
		table, held, revision, visited := newTable(), new(fsm.HeldLocks), int64(-1), false
		isRecord := func(_, _ string, m command.Metadata) bool { visited = true; return len(m) > 0 }
		for i := range log {
			table.apply(&log[i])
			view, now := table.View(), table.Now()+command.Time(i%3)*command.Time(time.Second)
			want := view.Survey(now, isRecord, new(fsm.HeldLocks))
			visited = false
			if got := view.Survey(now, isRecord, held); !reflect.DeepEqual(got, want) || visited && view.Revision() == revision {
				return fmt.Sprintf("after entry %d: %+v, want %+v; visited records: %v", i, got, want, visited)
			}
			revision = view.Revision()
		}
		return ""
	})
}
