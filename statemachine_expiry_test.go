package raftlock

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// script makes a log of bytes: few locks, clients and times, so that everything
// meets everything.
type script struct{ rest []byte }

func (s *script) byte() int {
	if len(s.rest) == 0 {
		return 0
	}
	b := s.rest[0]
	s.rest = s.rest[1:]
	return int(b)
}

const second = 1_000_000_000

// entry makes the next entry; the last one of the script is short.
func (s *script) entry(now command.Time) *command.Entry {
	e := &command.Entry{
		Stamp: now + command.Time(s.byte()%24)*second/4, Wall: int64(s.byte()),
		Bounds: command.Bounds{LockWaiters: 4, Locks: 7, Waiters: 9},
	}
	if s.byte()%16 == 0 {
		e.First, e.Floor = true, int64(s.byte()*10-100)
	}
	if s.byte()%32 == 0 {
		e.Stamp += 50 * second
	}
	for n := s.byte() % 8; n > 0; n-- {
		e.Commands = append(e.Commands, s.command(e.Stamp))
	}
	return e
}

func (s *script) command(stamp command.Time) command.Command {
	kinds := []command.Kind{
		command.Acquire, command.Acquire, command.Acquire, command.Acquire, command.Release, command.Release, command.Renew,
		command.Enqueue, command.Cancel, command.Withdraw, command.Abandon, command.Detach, command.Detach,
	}
	c := command.Command{Kind: kinds[s.byte()%len(kinds)]}
	who := s.byte()
	c.Lock = string(rune('a' + who%8))
	c.Client = string(rune('A' + who/8%4))
	if req := who / 32 % 4; req > 0 && c.Kind != command.Enqueue && c.Kind != command.Cancel && c.Kind != command.Abandon {
		c.Request = fmt.Sprint("r", req)
	}
	if c.Kind == command.Withdraw && c.Request == "" {
		c.Request = "r1"
	}
	what := s.byte()
	c.Wait = what%2 == 0
	c.Attempt = int32(what / 2 % 3)
	c.Priority = int32(what/8%3 - 1)
	c.Version = int64(s.byte())
	c.Claim = uint64(s.byte())
	c.TTL = command.Span(1+s.byte()%16) * second / 4
	c.Timeout = command.Span(1+s.byte()%32) * second / 4
	c.Arrival = stamp - command.Time(s.byte()%8)*second/4
	if what/32%4 == 0 {
		c.Metadata = command.Metadata{{Key: "k", Value: fmt.Sprint(what)}}
	}
	return c
}

// aim gives a command the token or claim that it needs to have an effect: a
// random one nearly never is right.
func aim(t *table, c *command.Command) {
	l, ok := t.Info(c.Lock)
	if !ok {
		return
	}
	switch c.Kind {
	case command.Release, command.Renew:
		if c.Version%4 != 0 {
			c.Client, c.Version = l.Owner, l.Version
		}
	case command.Cancel:
		c.Version %= 2
	case command.Detach, command.Abandon:
		for _, w := range t.waiters(c.Lock) {
			if c.Claim%4 != 0 && (w.Request == "" || c.Kind == command.Detach) {
				c.Client, c.Request, c.Claim = w.Client, w.Request, w.Claim
				return
			}
		}
		if c.Kind == command.Detach && c.Claim%2 == 1 { // of a grant that nobody heard of
			c.Client, c.Request, c.Version = l.Owner, l.Request, l.Version
		}
	}
}

// replay runs a script on three tables: one that runs throughout, one that is
// loaded anew before an entry now and then, one that reads each entry from its
// bytes. They must answer alike and be alike, and keep what is promised.
func replay(tb testing.TB, data []byte) {
	s := script{data}
	running, loaded, reading := newTable(), newTable(), newTable()
	watch := watcher{waiting: map[uint64]command.Caller{}}
	for n := 0; len(s.rest) > 0; n++ {
		e := s.entry(running.Now())
		e.Format, e.Bounds.Bytes = command.Format(1+len(s.rest)/16%2), int64(1500+len(s.rest)%4000)
		if e.Format == 1 {
			e.Bounds.Bytes = 0 // it has no place for them
		}
		for i := range e.Commands {
			aim(running, &e.Commands[i])
		}
		if s.byte()%4 == 0 {
			loaded = restore(loaded.clone())
		}
		if s.byte()%4 == 0 {
			running.NextEnd(command.Never) // moves keys about on one of them
		} else if n%3 == 0 {
			running.rescheduleAhead(command.Never, 0) // also from the middle of the heap
		}
		raw := command.AppendEntry(nil, e)
		decoded, err := command.DecodeEntry(raw)
		if err != nil {
			tb.Fatalf("entry %d: %v", n, err)
		}
		out := running.apply(e)
		watch.see(tb, e, &out)
		if other := loaded.apply(e); !sameOutcome(&out, &other) {
			tb.Fatalf("entry %d: a loaded table answers\n%s\nnot\n%s", n, printOutcome(e, other), printOutcome(e, out))
		}
		if other := reading.apply(&decoded); !sameOutcome(&out, &other) {
			tb.Fatalf("entry %d: read from its bytes it is\n%s\nnot\n%s", n, printOutcome(e, other), printOutcome(e, out))
		}
		if running.Hash() != loaded.Hash() || running.Hash() != reading.Hash() || printState(running) != printState(loaded) {
			tb.Fatalf("entry %d: the states differ:\n%s\n%s", n, printState(running), printState(loaded))
		}
		for _, t := range []*table{running, loaded} {
			if err := check(t); err != nil {
				tb.Fatalf("entry %d: %v\n%s", n, err, printState(t))
			}
		}
		requireNextEnd(tb, running)
	}
	if len(watch.waiting) != running.WaiterCount() {
		tb.Fatalf("%d waits have no event yet, %d wait", len(watch.waiting), running.WaiterCount())
	}
}

func sameOutcome(a, b *fsm.Outcome) bool {
	return slices.EqualFunc(a.Results, b.Results, func(a, b command.Result) bool { return reflect.DeepEqual(a, b) }) &&
		slices.EqualFunc(a.Events, b.Events, func(a, b fsm.Event) bool { return reflect.DeepEqual(a, b) }) &&
		a.More == b.More && a.Expired == b.Expired
}

// watcher holds the outcomes against the promises: tokens grow, each wait has
// one event.
type watcher struct {
	token   int64
	waiting map[uint64]command.Caller
}

func (w *watcher) see(tb testing.TB, e *command.Entry, out *fsm.Outcome) {
	tb.Helper()
	var tokens []int64
	for i, r := range out.Results {
		c := &e.Commands[i]
		if r.Queued {
			w.waiting[r.Waiter] = command.Caller{Client: c.Client, Request: c.Request}
		}
		tokens = append(tokens, r.Lock.Version)
		if !r.Lock.Held() && r.Lock.Waiters > 0 {
			tb.Fatalf("a free lock has waiters: %s", printLock(&r.Lock))
		}
	}
	for _, ev := range out.Events {
		if id, ok := w.waiting[ev.Waiter]; !ok || id != ev.ID {
			tb.Fatalf("waiter %d (%v) has an event, but does not wait", ev.Waiter, ev.ID)
		}
		delete(w.waiting, ev.Waiter)
		if ev.Kind == fsm.Granted {
			if ev.Lock.Version <= w.token && slices.Max(append(tokens, 0)) <= w.token {
				tb.Fatalf("waiter %d was granted with token %d after %d", ev.Waiter, ev.Lock.Version, w.token)
			}
			tokens = append(tokens, ev.Lock.Version)
		}
		if !ev.Lock.Held() && ev.Lock.Waiters > 0 {
			tb.Fatalf("an event shows a free lock with waiters: %s", printLock(&ev.Lock))
		}
	}
	w.token = max(w.token, slices.Max(append(tokens, 0)))
}

// requireNextEnd compares nextEnd with a look at everything.
func requireNextEnd(tb testing.TB, t *table) {
	tb.Helper()
	want, some := command.Never, false
	see := func(end command.Time) { want, some = min(want, end), true }
	t.locks.from("", func(l *lockRecord) bool {
		if l.held() {
			see(l.end)
		}
		return true
	})
	t.queue.tree.Ascend(func(w waiter) bool {
		end, _ := w.end()
		see(end)
		return true
	})
	got, ok := t.NextEnd(command.Never)
	if ok != some || ok && got != want {
		tb.Fatalf("next end %d %v, want %d %v", got, ok, want, some)
	}
}

func randomScript(seed uint64, n int) []byte {
	rng := rand.New(rand.NewPCG(seed, 0))
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	return data
}

func TestSameLogSameState(t *testing.T) {
	t.Parallel()
	for seed := range testsize.Pick[uint64](15, 60) {
		replay(t, randomScript(seed, 6000))
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

func FuzzTable(f *testing.F) {
	for seed := range uint64(4) {
		f.Add(randomScript(seed, 400))
	}
	f.Fuzz(func(t *testing.T, data []byte) { replay(t, data[:min(len(data), 4000)]) })
}

// A lock that is taken and released all the time has one key in the heap and
// one place among the freed, not one for each grant.
func TestChurnLeavesNothingBehind(t *testing.T) {
	testsize.FullOnly(t)
	tab := newTable()
	const names, rounds = 10, 20_000
	for round := range rounds {
		e := &command.Entry{Stamp: tab.Now() + second/1000, Bounds: command.Bounds{Locks: names}}
		// Ever shorter grants: the worst there is, each end is earlier than
		// the last and needs a key.
		ttl := command.Span(1+rounds-round) * second
		for i := range names {
			id := fmt.Sprint("lock", i)
			e.Commands = append(e.Commands,
				command.Command{Kind: command.Acquire, Lock: id, Client: "A", TTL: ttl, Arrival: e.Stamp},
				command.Command{Kind: command.Release, Lock: id, Client: "A", Version: int64(round*names + i + 1), Arrival: e.Stamp})
		}
		for _, r := range tab.apply(e).Results {
			if r.Code != 1 {
				t.Fatalf("round %d: %v", round, r)
			}
		}
		if n := tab.timers.len(); n > 2*names+1024 {
			t.Fatalf("round %d: %d keys for %d locks", round, n, names)
		}
		if n := len(tab.freeLocks.queue); n > 2*names+1024+2 {
			t.Fatalf("round %d: %d places for %d locks", round, n, names)
		}
	}
	requireSound(t, tab, "at the end")
}

// Keys that were left behind by earlier ends go when their time comes; they do
// not bring forth others.
func TestStaleKeysDoNotMultiply(t *testing.T) {
	tab := newTable()
	e := &command.Entry{Stamp: 1, Bounds: command.Bounds{Locks: 1}}
	for i := range 100 {
		ttl := command.Span(200 - i)
		if i == 99 {
			ttl = 1000
		}
		e.Commands = append(e.Commands,
			command.Command{Kind: command.Release, Lock: "L", Client: "A", Version: int64(i)},
			command.Command{Kind: command.Acquire, Lock: "L", Client: "A", TTL: ttl})
	}
	tab.apply(e)
	if tab.timers.len() != 99 {
		t.Fatalf("%d keys for ends that came ever earlier", tab.timers.len())
	}
	tab.apply(&command.Entry{Stamp: 300})
	if end, ok := tab.NextEnd(command.Never); tab.timers.len() != 1 || !ok || end != 1001 {
		t.Fatalf("%d keys, the next at %d", tab.timers.len(), end)
	}
	requireSound(t, tab, "after the stale keys")
}

// A renewal writes the lock alone.
func TestRenewalPushesNoKey(t *testing.T) {
	tab := newTable()
	tab.apply(&command.Entry{Stamp: 1, Bounds: command.Bounds{Locks: 1}, Commands: []command.Command{{Kind: command.Acquire, Lock: "L", Client: "A", TTL: 10}}})
	for range 1000 {
		now := tab.Now() + 5
		tab.apply(&command.Entry{Stamp: now, Commands: []command.Command{{Kind: command.Renew, Lock: "L", Client: "A", Version: 1, TTL: 10, Arrival: now}}})
		if tab.timers.len() != 1 {
			t.Fatalf("%d keys", tab.timers.len())
		}
	}
	if end, _ := tab.NextEnd(command.Never); end != tab.Now()+10 {
		t.Fatalf("next end %d at %d", end, tab.Now())
	}
}

// What a million locks needed is given back when they have gone.
func TestHeapShrinks(t *testing.T) {
	var h timerHeap
	for i := range 100_000 {
		h.push(timer{end: command.Time(i * 7919 % 100_003)})
	}
	last := command.Time(-1)
	for h.len() > 0 {
		if h.at(0).end < last {
			t.Fatal("out of order")
		}
		last = h.at(0).end
		h.pop()
	}
	if room := len(h.pages) * timersPerPage; room > 10_000 {
		t.Fatalf("room for %d keys is left", room)
	}
}

// The member's loop stands while the heap grows or shrinks. To copy millions of keys takes
// longer than an election.
func TestHeapIsNeverCopied(t *testing.T) {
	const keys, each, most = 200_000, 1000, 1 << 20
	var h timerHeap
	var before, after runtime.MemStats
	for _, step := range []func(){func() { h.push(timer{}) }, h.pop} {
		for range keys / each {
			runtime.ReadMemStats(&before)
			for range each {
				step()
			}
			runtime.ReadMemStats(&after)
			if got := after.TotalAlloc - before.TotalAlloc; got > most {
				t.Fatalf("at %d keys, %d steps have allocated %d bytes", h.len(), each, got)
			}
		}
	}
}

// Keys of one instant come in the order of kind, lock and number, however they
// were pushed.
func TestKeysOfOneInstant(t *testing.T) {
	want := []timer{
		{end: 1, kind: endDetach, lock: "z", number: 9},
		{end: 2, kind: endHeld, lock: "a"},
		{end: 2, kind: endHeld, lock: "b"},
		{end: 2, kind: endWait, lock: "a", number: 7},
		{end: 2, kind: endWait, lock: "a", number: 8},
		{end: 2, kind: endWait, lock: "b", number: 1},
		{end: 2, kind: endDetach, lock: "a", number: 2},
	}
	rng := rand.New(rand.NewPCG(3, 4))
	for range 100 {
		var h timerHeap
		for _, i := range rng.Perm(len(want)) {
			h.push(want[i])
		}
		for _, w := range want {
			if *h.at(0) != w {
				t.Fatalf("got %v, want %v", *h.at(0), w)
			}
			h.pop()
		}
	}
}

// A burst of a thousand deaths at one instant is the same from a log that is
// applied as it came and from one that begins with a loaded table, byte by byte.
func TestSweepOfLoadedTable(t *testing.T) {
	build := func() *table {
		tab := newTable()
		fillTable(t, tab, benchIDs(3000), 10*second)
		e := &command.Entry{Stamp: tab.Now() + second}
		for i, id := range benchIDs(3000) {
			if i%3 == 0 { // a third was renewed: their keys are too early
				e.Commands = append(e.Commands, command.Command{
					Kind: command.Renew, Lock: id, Client: fmt.Sprintf("client-%09d", i), Version: int64(i + 1),
					TTL: 10 * second, Arrival: e.Stamp,
				})
			}
		}
		tab.apply(e)
		return tab
	}
	running := build()
	loaded := restore(build().clone())
	for more := true; more; {
		e := &command.Entry{Stamp: 12 * second}
		a, b := running.apply(e), loaded.apply(e)
		if a.Expired != b.Expired || a.More != b.More || !bytes.Equal([]byte(printState(running)), []byte(printState(loaded))) {
			t.Fatalf("running %d %v, loaded %d %v", a.Expired, a.More, b.Expired, b.More)
		}
		more = a.More
	}
}

// The member's loop stands while a command is applied. So no command may pay for all stale keys.
func TestStaleKeysGoAFewAtATime(t *testing.T) {
	const stay = 1000
	tab := newTable()
	apply := func(commands ...command.Command) {
		e := roomyEntry(0, commands...)
		tab.apply(&e)
	}
	waitOf := func(client string, span command.Span) command.Command {
		return takeFor("held", client, twinSecond, span)
	}
	apply(takeFor("held", "A", twinSecond, 0))
	for i := range stay {
		span := command.Span(1+i*7919%stay) * twinSecond
		apply(takeFor(fmt.Sprint(i), "A", span, 0), readersOf("shared", 1, span)[0], waitOf(fmt.Sprint(i), span))
	}
	for i := range 20 * stay {
		before := tab.timers.len()
		apply(waitOf("B", command.Span(1+i*7919%stay)*twinSecond), command.Command{Kind: command.Cancel, Lock: "held", Client: "B"})
		if n := tab.timers.len(); n < before-10 || n > 3*3*stay {
			t.Fatalf("wait %d: %d keys, and %d before it", i, n, before)
		}
	}
	if err := check(tab); err != nil || tab.queue.len() != stay || tab.shares.len() != stay-1 {
		t.Errorf("%d waiters, %d further shares: %v", tab.queue.len(), tab.shares.len(), err)
	}
}

// Stale keys that come due together are dropped by one entry. So they must go with their
// locks, also if nobody takes a new lock.
func TestKeysGoWithTheirLocks(t *testing.T) {
	const shares = 10_000
	tab := newTable()
	readers := readersOf("a", shares, 3600*twinSecond)
	e := roomyEntry(0, readers...)
	tab.apply(&e)
	for i, reader := range slices.Backward(readers) {
		e := roomyEntry(0, command.Command{Kind: command.Release, Lock: "a", Client: reader.Client, Version: int64(i + 1)})
		tab.apply(&e)
	}
	if tab.HeldCount() != 0 || tab.timers.len() > shares/5 {
		t.Errorf("%d keys for %d held locks", tab.timers.len(), tab.HeldCount())
	}
	requireSound(t, tab, "after the releases")
}

// A stale key keeps the name of its lock, and no limit counts it. A client that holds nothing
// must not take more memory that way than the locks of all others have.
func TestStaleKeysWithLongNamesTakeLittleMemory(t *testing.T) {
	const held, day = 10_000, 86_400 * twinSecond
	tab := newTable()
	var now command.Span
	apply := func(c command.Command) { tab.apply(new(roomyEntry(now, c))) }
	for i := range held {
		apply(takeFor(fmt.Sprint(i), "A", day, 0))
	}
	for i := range 2 * held {
		name := fmt.Sprintf("%0256d", i)
		apply(takeFor(name, "B", day, 0))
		apply(command.Command{Kind: command.Release, Lock: name, Client: "B", Version: tab.LastToken()})
		now += twinSecond
	}
	var names int64
	for i := range tab.timers.len() {
		names += int64(len(tab.timers.at(i).lock))
	}
	if names > tab.bytes()/2 {
		t.Errorf("the keys keep %d bytes of names, and the table counts %d bytes", names, tab.bytes())
	}
	requireSound(t, tab, "after the releases")
}

// A waiter that was detached and claimed gets a second key for the same timeout. Only one may stay.
func TestEqualKeysOfAWaiterDoNotPileUp(t *testing.T) {
	const waiters, rounds = 100, 100
	tab := newTable()
	var now command.Span
	apply := func(c command.Command) (claim uint64) {
		e := roomyEntry(now, c)
		return tab.apply(&e).Results[0].Claim
	}
	apply(takeFor("held", "A", 86_400*twinSecond, 0))
	for i := range waiters * rounds {
		wait := takeFor("held", fmt.Sprint(i%waiters), twinSecond, 86_400*twinSecond)
		wait.Request = "r"
		apply(command.Command{Kind: command.Detach, Lock: "held", Client: wait.Client, Request: "r", Claim: apply(wait)})
		apply(wait)
		now += 3 * twinSecond
	}
	if tab.queue.len() != waiters || tab.timers.len() > 20*waiters {
		t.Errorf("%d keys for %d waiters", tab.timers.len(), tab.queue.len())
	}
	requireSound(t, tab, "after the claims")
}

// The first entry after an instant must correct all its keys. So a crowd must go before it.
func TestOutdatedKeysOfOneInstantGoAheadOfTime(t *testing.T) {
	const locks, ttl = burstTimers + 3*burstLookups/2, 100 * twinSecond
	tab := newTable()
	take, renew := roomyEntry(0), roomyEntry(0)
	take.Bounds.Locks = locks
	for i, id := range benchIDs(locks) {
		take.Commands = append(take.Commands, takeFor(id, "A", ttl, 0))
		if i%8 != 0 {
			renew.Commands = append(renew.Commands, command.Command{Kind: command.Renew, Lock: id, Client: "A", Version: int64(i + 1), TTL: 2 * ttl})
		}
	}
	tab.apply(&take)
	tab.apply(&renew)
	hash, instant := tab.Hash(), tab.Now().Plus(ttl)
	afterTidy := func(now command.Time) (due int) {
		tab.Tidy(now)
		for i := range tab.timers.len() {
			if tab.timers.at(i).end == instant {
				due++
			}
		}
		return due
	}
	due := afterTidy(instant - command.Time(70*twinSecond))
	if due != locks {
		t.Errorf("%d keys are left long before their time, want all %d", due, locks)
	}
	for range 4 {
		before := due
		if due = afterTidy(instant - command.Time(10*twinSecond)); due < before-burstLookups {
			t.Fatalf("one turn has moved %d keys", before-due)
		}
	}
	if end, _ := tab.NextEnd(instant); due > burstTimers || end != instant || tab.Hash() != hash {
		t.Errorf("%d keys are left, and the next end is at %d; want at most %d, and %d", due, end, burstTimers, instant)
	}
}
