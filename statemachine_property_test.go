package raftlock

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

// logMaker makes random logs. Everything comes out of one seed. It applies
// what it makes to a twin and looks at it, because only who knows the state
// can hit an end to the nanosecond, or name a claim that stands.
type logMaker struct {
	rng  *rand.Rand
	twin *twin
	log  []command.Entry

	// The spaces of names and lengths are small, so that things collide.
	locks, clients, requests []string
	spans                    []command.Span
	bounds                   command.Bounds
	format                   command.Format
	shares                   []command.Share // what Acquires with a request ask for; none in half of the logs
	askers                   []uint64        // none in most logs
}

// makeLog returns the log of a seed.
func makeLog(seed uint64) []command.Entry {
	m := newLogMaker(seed)
	for range 20 + m.rng.IntN(60) {
		m.add(m.entry())
	}
	return m.log
}

// makeCrowdedLog returns the log of a seed in which more ends fall due
// at once than a sweep may end.
func makeCrowdedLog(seed uint64) []command.Entry {
	m := newLogMaker(seed)
	m.crowd()
	for range 5 {
		m.add(m.entry())
	}
	return m.log
}

// makeLongQueueLog returns the log of a seed in which about a hundred wait for
// one lock.
func makeLongQueueLog(seed uint64) []command.Entry {
	m := newLogMaker(seed)
	m.locks, m.clients, m.requests = []string{"a", "b"}, nil, []string{"", "r", "s", "t"}
	for i := range 40 {
		m.clients = append(m.clients, fmt.Sprint("C", i))
	}
	m.spans = []command.Span{10 * twinSecond, 30 * twinSecond, 60 * twinSecond}
	m.bounds = command.Bounds{LockWaiters: 100, Locks: 100, Waiters: 1000, Bytes: 1 << 40}
	e := command.Entry{Stamp: m.twin.time, Bounds: m.bounds}
	for range 200 {
		c := m.acquire()
		c.Wait, c.Lock, c.Timeout = true, "a", pickFrom(m, m.spans)
		e.Commands = append(e.Commands, c)
	}
	m.add(e)
	for range 60 {
		e := m.entry()
		e.Stamp = min(e.Stamp, m.twin.time.Plus(twinSecond))
		m.add(e)
	}
	return m.log
}

func newLogMaker(seed uint64) *logMaker { return drawLogs(rand.New(rand.NewPCG(seed, 1))) }

func drawLogs(rng *rand.Rand) *logMaker {
	m := &logMaker{rng: rng, twin: newTwin()}
	m.locks = []string{"a", "b", "c", "d"}[:1+m.rng.IntN(4)]
	m.clients = []string{"A", "B", "C", "D", "E"}[:2+m.rng.IntN(4)]
	m.requests = []string{"", "", "r", "s"}[:2+m.rng.IntN(3)]
	if m.oneIn(4) { // long names; they differ in the first byte, or in the last
		for i := range m.locks {
			m.locks[i] += "/a/name/of/ordinary/length"
		}
		for i := range m.clients {
			m.clients[i] = "host-17." + m.clients[i]
		}
	}
	m.spans = []command.Span{1, 1_000_000, 100_000_000, twinSecond, twinDetachWindow, 5 * twinSecond, twinNewTermWindow}
	if m.oneIn(2) {
		m.spans = append(m.spans, 30*twinSecond, 60*twinSecond, 24*3600*twinSecond, math.MaxInt64)
	}
	m.bounds = command.Bounds{LockWaiters: 100, Locks: 100, Waiters: 100, Bytes: 1 << 40}
	if m.oneIn(3) {
		m.bounds = command.Bounds{LockWaiters: m.rng.Int64N(4), Locks: 1 + m.rng.Int64N(4), Waiters: m.rng.Int64N(6), Bytes: 1 << 40}
	}
	if m.oneIn(4) {
		m.bounds.Bytes = m.rng.Int64N(6000)
	}
	m.format = command.Format(1 + m.rng.IntN(2))
	if m.oneIn(2) {
		reader := command.Share{Weight: 1, Limit: math.MaxInt32}
		all := []command.Share{reader, reader, {}, {Weight: 1, Limit: 3}, {Weight: 2, Limit: 4}, {Weight: 1, Limit: 2}, {Weight: math.MaxInt32 - 1, Limit: math.MaxInt32}}
		m.shares, m.requests = all[:2+m.rng.IntN(6)], []string{"", "r", "s", "t"}
	}
	if m.format == 2 && len(m.locks)%2 == 1 {
		m.askers, m.format = []uint64{1, 0, 1, 1, 1, math.MaxUint64}, command.Askers
	}
	return m
}

func (m *logMaker) add(e command.Entry) {
	for i := range e.Commands {
		if len(m.askers) > 0 {
			e.Commands[i].Asker = m.askers[(len(m.log)*5+i)%len(m.askers)]
		}
	}
	e.Format = m.format
	if slices.ContainsFunc(e.Commands, func(c command.Command) bool { return c.Share.IsSet() }) {
		e.Format = max(e.Format, command.Shares)
	}
	if e.Format < 2 {
		e.Bounds.Bytes = 0
	}
	m.log = append(m.log, e)
	m.twin.apply(&m.log[len(m.log)-1])
}

func (m *logMaker) oneIn(n int) bool { return m.rng.IntN(n) == 0 }

func pickFrom[T any](m *logMaker, from []T) T { return from[m.rng.IntN(len(from))] }

// crowd fills the table with grants and waits that end within two nanoseconds
// of each other, and lets time pass over all of them, in an entry or in a few.
func (m *logMaker) crowd() {
	size := 300 + m.rng.IntN(200)
	m.locks = nil
	for i := range size {
		m.locks = append(m.locks, fmt.Sprintf("l%03d", i))
	}
	m.clients, m.requests = []string{"A", "B", "C", "D", "E"}, []string{"", "r", "s"}
	m.spans = []command.Span{twinSecond, twinSecond, twinSecond + 1, twinDetachWindow}
	m.bounds = command.Bounds{LockWaiters: 100, Locks: 10_000, Waiters: 10_000, Bytes: 1 << 40}
	e := command.Entry{Stamp: m.twin.time, Wall: 1, Bounds: m.bounds}
	for range 6 * size {
		c := m.acquire()
		c.Wait, c.Lock, c.TTL, c.Timeout = true, pickFrom(m, m.locks), pickFrom(m, m.spans), pickFrom(m, m.spans)
		e.Commands = append(e.Commands, c)
	}
	m.add(e)
	m.add(command.Entry{Stamp: m.twin.time.Plus(twinSecond - 1), Wall: 2, First: m.oneIn(2)})
	m.add(command.Entry{Stamp: m.twin.time.Plus(pickFrom(m, []command.Span{2, twinSecond, twinNewTermWindow})), Wall: 3})
	for range 3 {
		e := m.entry()
		e.Stamp = m.twin.time + command.Time(m.rng.IntN(2))
		m.add(e)
	}
}

func (m *logMaker) entry() command.Entry {
	if m.oneIn(50) && m.format <= 2 { // members are upgraded, or one goes back
		m.format = 3 - m.format
	}
	e := command.Entry{Stamp: m.stamp(), Wall: m.rng.Int64N(1_000_000)}
	if m.oneIn(15) {
		e.First, e.Floor = true, m.floor()
	}
	if m.oneIn(8) {
		return e
	}
	for range 1 + m.rng.IntN(5) {
		c := m.command()
		c.Arrival = m.arrival(e.Stamp, c.Lock)
		e.Commands = append(e.Commands, c)
		if c.Kind == command.Acquire || c.Kind == command.Enqueue {
			e.Bounds = m.bounds
		}
	}
	return e
}

// stamp is the next entry's: often an end to the nanosecond, or beside it.
func (m *logMaker) stamp() command.Time {
	now := m.twin.time
	switch m.rng.IntN(15) {
	case 0, 1:
		return now
	case 11:
		// What is detached or begun here may end together with something else.
		return max(now, m.someEnd("")-command.Time(pickFrom(m, m.spans)))
	case 2:
		return now.Plus(1)
	case 3:
		return max(0, now-command.Time(m.rng.Int64N(int64(twinSecond))))
	case 4, 5:
		return now.Plus(pickFrom(m, m.spans[:min(len(m.spans), 7)]))
	case 6:
		if m.oneIn(40) {
			return command.Never - 1 - command.Time(m.rng.Int64N(int64(3*twinSecond)))
		}
		return now.Plus(command.Span(m.rng.Int64N(int64(70 * twinSecond))))
	case 7, 8, 9:
		if next, ok := m.twin.nextEnd(); ok && next < command.Never-1 {
			return next + command.Time(m.rng.IntN(3)-1)
		}
	case 10:
		if end := m.someEnd(""); end > now && end < command.Never-1 {
			return end + command.Time(m.rng.IntN(3)-1)
		}
	}
	return now.Plus(command.Span(m.rng.Int64N(300_000_000)))
}

// someEnd is one of the ends in the table, of one lock if it is named.
func (m *logMaker) someEnd(lock string) command.Time {
	var all []twinEnd
	for e := range m.twin.ends {
		if lock == "" || e.lock == lock {
			all = append(all, e)
		}
	}
	if len(all) == 0 {
		return m.twin.time
	}
	return pickFrom(m, all).end
}

// arrival is a command's: before, at or after an end of the lock it names.
func (m *logMaker) arrival(stamp command.Time, lock string) command.Time {
	at := stamp
	switch m.rng.IntN(6) {
	case 0:
		at = m.twin.time
	case 1:
		at = stamp - command.Time(m.rng.Int64N(int64(3*twinSecond)))
	case 2, 3:
		if end := m.someEnd(lock); end < command.Never-1 {
			at = end + command.Time(m.rng.IntN(3)-1)
		}
	}
	return max(0, min(at, stamp))
}

func (m *logMaker) floor() int64 {
	switch m.rng.IntN(8) {
	case 0:
		return -1 - m.rng.Int64N(1000)
	case 1:
		return twinMaxFloor + 1 + m.rng.Int64N(2)*(math.MaxInt64-twinMaxFloor-1)
	case 2:
		if m.oneIn(5) {
			return twinMaxFloor
		}
	case 3, 4:
		return max(0, m.twin.token-m.rng.Int64N(3))
	}
	return m.twin.token/1000*1000 + m.rng.Int64N(5000)
}

func (m *logMaker) command() command.Command {
	switch n := m.rng.IntN(100); {
	case n < 45:
		return m.acquire()
	case n < 56:
		return m.byHolder(command.Command{Kind: command.Release})
	case n < 64:
		return m.byHolder(command.Command{Kind: command.Renew, TTL: pickFrom(m, m.spans)})
	case n < 72:
		return m.enqueue()
	case n < 77:
		return m.cancel()
	case n < 83:
		return m.withdraw()
	case n < 89:
		c := m.byWaiter(command.Command{Kind: command.Abandon})
		c.Request = ""
		return c
	}
	if m.oneIn(3) { // nobody heard of the grant
		c := m.byHolder(command.Command{Kind: command.Detach})
		if g := m.twin.lock(c.Lock).find(func(g *twinGrant) bool { return g.id.Client == c.Client }); g != nil {
			c.Request = g.id.Request
		}
		return c
	}
	return m.byWaiter(command.Command{Kind: command.Detach})
}

func (m *logMaker) acquire() command.Command {
	c := command.Command{
		Kind: command.Acquire, Wait: !m.oneIn(4), Lock: pickFrom(m, m.locks), Client: pickFrom(m, m.clients),
		Request: pickFrom(m, m.requests), Priority: int32(m.rng.IntN(3) - 1), TTL: pickFrom(m, m.spans),
		Attempt: int32(pickFrom(m, []int{0, 1, 1, 2, 2, 3})),
	}
	if c.Wait {
		c.Timeout = pickFrom(m, m.spans)
	}
	if m.oneIn(4) {
		c.Metadata = command.Metadata{{Key: "k", Value: fmt.Sprint(m.rng.IntN(3))}, {Key: "l", Value: strings.Repeat("v", m.rng.IntN(200))}}
	}
	if m.oneIn(4) {
		m.asWaiter(&c)
	} else if m.oneIn(4) {
		m.asHolder(&c)
	}
	if len(m.shares) > 0 && c.Request != "" {
		c.Share = pickFrom(m, m.shares)
	}
	return c
}

func (m *logMaker) enqueue() command.Command {
	c := command.Command{
		Kind: command.Enqueue, Lock: pickFrom(m, m.locks), Client: pickFrom(m, m.clients), Priority: int32(m.rng.IntN(3) - 1),
		TTL: pickFrom(m, m.spans), Timeout: pickFrom(m, m.spans), Version: m.rng.Int64N(3),
	}
	if m.oneIn(3) {
		m.asWaiter(&c)
		c.Request, c.Claim = "", 0
	}
	return c
}

func (m *logMaker) cancel() command.Command {
	c := m.byWaiter(command.Command{Kind: command.Cancel, Version: m.rng.Int64N(3)})
	if w := m.twin.waiter(c.Lock, c.Caller()); w != nil && m.oneIn(2) {
		c.Version = w.version
	}
	c.Request, c.Claim = "", 0
	return c
}

func (m *logMaker) withdraw() command.Command {
	c := command.Command{Kind: command.Withdraw, Lock: pickFrom(m, m.locks), Client: pickFrom(m, m.clients), Request: pickFrom(m, []string{"r", "s"})}
	if m.oneIn(2) {
		m.asWaiter(&c)
	} else if m.oneIn(2) {
		m.asHolder(&c)
	}
	if c.Request == "" {
		c.Request = "r"
	}
	c.Claim = 0
	return c
}

// byHolder completes a Release or Renew; mostly the true holder's.
func (m *logMaker) byHolder(c command.Command) command.Command {
	c.Lock, c.Client = pickFrom(m, m.locks), pickFrom(m, m.clients)
	c.Version = m.twin.view(c.Lock).Version
	if !m.oneIn(5) {
		if g := m.asHolder(&c); g != nil {
			c.Version = g.version
		}
	}
	if m.oneIn(6) {
		c.Version += m.rng.Int64N(3) - 1
	}
	c.Request = ""
	return c
}

// byWaiter completes a Detach or Abandon with a claim that stands, mostly, or
// with one that is past or still to come.
func (m *logMaker) byWaiter(c command.Command) command.Command {
	c.Lock, c.Client, c.Request = pickFrom(m, m.locks), pickFrom(m, m.clients), pickFrom(m, m.requests)
	if !m.oneIn(8) {
		m.asWaiter(&c)
	}
	if w := m.twin.waiter(c.Lock, c.Caller()); w != nil {
		c.Claim = w.claim
	}
	if m.oneIn(4) {
		c.Claim = m.rng.Uint64N(m.twin.seq + 4)
	}
	return c
}

func (m *logMaker) asWaiter(c *command.Command) {
	if len(m.twin.waits) > 0 {
		w := pickFrom(m, m.twin.waits)
		c.Lock, c.Client, c.Request = w.lock, w.id.Client, w.id.Request
	}
}

func (m *logMaker) asHolder(c *command.Command) *twinGrant {
	l := m.twin.lock(c.Lock)
	if l.first() == nil {
		return nil
	}
	g := pickFrom(m, l.grants)
	c.Client, c.Request = g.id.Client, g.id.Request
	return g
}

// logText writes a log so that a person can read it.
func logText(log []command.Entry) string {
	var b strings.Builder
	names := map[command.Kind]string{
		command.Acquire: "acquire", command.Release: "release", command.Renew: "renew", command.Enqueue: "enqueue",
		command.Cancel: "cancel", command.Withdraw: "withdraw", command.Abandon: "abandon", command.Detach: "detach",
	}
	for _, e := range log {
		fmt.Fprintf(&b, "entry format=%d stamp=%d wall=%d", e.Format, e.Stamp, e.Wall)
		if e.First {
			fmt.Fprintf(&b, " first floor=%d", e.Floor)
		}
		fmt.Fprintf(&b, " bounds=%v\n", e.Bounds)
		for _, c := range e.Commands {
			fmt.Fprintf(&b, "   %s %s %s/%q arrival=%d", names[c.Kind], c.Lock, c.Client, c.Request, c.Arrival)
			fmt.Fprintf(&b, " wait=%v attempt=%d priority=%d", c.Wait, c.Attempt, c.Priority)
			fmt.Fprintf(&b, " version=%d ttl=%d timeout=%d claim=%d %v share=%v asker=%d\n", c.Version, c.TTL, c.Timeout, c.Claim, c.Metadata, c.Share, c.Asker)
		}
	}
	return b.String()
}

// shrinkLog leaves out entries and commands as long as the log still fails.
func shrinkLog(log []command.Entry, fails func([]command.Entry) bool) []command.Entry {
	log = slices.Clone(shrinkList(log, fails))
	for i := range log {
		log[i].Commands = shrinkList(log[i].Commands, func(commands []command.Command) bool {
			try := slices.Clone(log)
			try[i].Commands = commands
			return fails(try)
		})
	}
	return log
}

// shrinkList leaves out runs of items: long ones first, in the end single ones.
func shrinkList[T any](items []T, fails func([]T) bool) []T {
	for size := max(1, len(items)/2); ; size = max(1, size/2) {
		before := len(items)
		for at := 0; at+size <= len(items); {
			if try := slices.Concat(items[:at], items[at+size:]); fails(try) {
				items = try
			} else {
				at += size
			}
		}
		if size == 1 && len(items) == before {
			return items
		}
	}
}

var logTimes = flag.Uint64("logs", 1, "how many times the usual number of random logs to try")

// logCount is how many random logs a property looks at.
func logCount(long, usual uint64) uint64 { return testsize.Pick(usual, long) * *logTimes }

// forLogs checks a property on one log of each seed. check says what is wrong, or
// nothing; a panic is wrong too. The first log that fails is made small and
// printed, the seed with it.
func forLogs(t *testing.T, logs uint64, makeLog func(uint64) []command.Entry, check func([]command.Entry) string) {
	t.Helper()
	fault := func(log []command.Entry) (fault string) {
		defer func() {
			if p := recover(); p != nil {
				fault = fmt.Sprintf("panic: %v\n%s", p, debug.Stack())
			}
		}()
		return check(log)
	}
	for seed := uint64(1); seed <= logs; seed++ {
		log := makeLog(seed)
		if fault(log) == "" {
			continue
		}
		enough := time.Now().Add(10 * time.Second)
		log = shrinkLog(log, func(log []command.Entry) bool { return time.Now().Before(enough) && fault(log) != "" })
		t.Fatalf("seed %d: %s\nthe smallest log that fails:\n%s", seed, fault(log), logText(log))
	}
}

func TestTableAgreesWithTwin(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	check := func(log []command.Entry) string { return disagreement(log, seen) }
	forLogs(t, logCount(1500, testsize.Raced[uint64](400, 1500)), makeLog, check) // all by default: this guards every rule
	forLogs(t, logCount(10, 3), makeLongQueueLog, check)
	forLogs(t, logCount(2, 1), makeCrowdedLog, check)
	for _, situation := range mustOccur {
		if seen[situation] == 0 {
			t.Errorf("no log reached: %s", situation)
		}
	}
}

// disagreement applies a log to a table and to a twin, and tells where they
// first differ.
func disagreement(log []command.Entry, seen map[string]int) string {
	m, table := newTwin(), newTable()
	m.seen = seen
	for i := range log {
		want, got := m.apply(&log[i]), table.apply(&log[i])
		diff := outcomeDiff(want, got)
		if diff == "" {
			diff = stateDiff(m, table, &log[i], len(m.locks) < 20 || want.More || i == len(log)-1)
		}
		if diff != "" {
			return fmt.Sprintf("entry %d: %s", i, diff)
		}
	}
	return ""
}

func outcomeDiff(want, got fsm.Outcome) string {
	for i := range max(len(want.Results), len(got.Results)) {
		if d := itemDiff(i, want.Results, got.Results); d != "" {
			return "result " + d
		}
	}
	for i := range max(len(want.Events), len(got.Events)) {
		if d := itemDiff(i, want.Events, got.Events); d != "" {
			return "event " + d
		}
	}
	if want.More != got.More || want.Expired != got.Expired {
		return fmt.Sprintf("more, expired:\n twin  %v %d\n table %v %d", want.More, want.Expired, got.More, got.Expired)
	}
	return ""
}

func itemDiff[T any](i int, want, got []T) string {
	switch {
	case i >= len(want):
		return fmt.Sprintf("%d: only the table has %+v", i, got[i])
	case i >= len(got):
		return fmt.Sprintf("%d: only the twin has %+v", i, want[i])
	case !reflect.DeepEqual(want[i], got[i]):
		return fmt.Sprintf("%d:\n twin  %+v\n table %+v", i, want[i], got[i])
	}
	return ""
}

// stateDiff compares what can be asked of the table after an entry: for all
// locks, or for those that the entry named.
func stateDiff(m *twin, table *table, e *command.Entry, all bool) string {
	for _, c := range []struct {
		what      string
		twin, got int64
	}{
		{"now", int64(m.time), int64(table.Now())},
		{"freeings", int64(m.freed), int64(table.freeCount)},
		{"bytes", int64(m.bytes()), int64(table.bytes())},
		{"locks", int64(len(m.locks)), int64(table.locks.len())},
		{"remembered requests", int64(len(m.requests)), int64(table.finished.len())},
		{"held locks", int64(m.heldCount()), int64(table.HeldCount())},
		{"waiters", int64(len(m.waits)), int64(table.WaiterCount())},
		{"contested locks", int64(m.contestedCount()), int64(table.ContestedCount())},
	} {
		if c.twin != c.got {
			return fmt.Sprintf("%s:\n twin  %v\n table %v", c.what, c.twin, c.got)
		}
	}
	wantEnd, want := m.nextEnd()
	if gotEnd, got := table.NextEnd(command.Never); want != got || want && wantEnd != gotEnd {
		return fmt.Sprintf("next end:\n twin  %d %v\n table %d %v", wantEnd, want, gotEnd, got)
	}
	ids := []string{"unknown"}
	for i := range e.Commands {
		ids = append(ids, e.Commands[i].Lock)
	}
	if all {
		for _, l := range m.locks {
			ids = append(ids, l.id)
		}
	}
	for _, id := range ids {
		if d := lockDiff(m, table, id); d != "" {
			return d
		}
	}
	return ""
}

func lockDiff(m *twin, table *table, id string) string {
	known, want := m.lock(id) != nil, m.read(id, 0)
	if got, ok := table.Info(id); known != ok || !reflect.DeepEqual(want, got) {
		return fmt.Sprintf("info of %s:\n twin  %v %+v\n table %v %+v", id, known, want, ok, got)
	}
	if l := m.lock(id); known && len(l.grants) > 1 {
		token := l.grants[len(l.grants)-1].version
		if got, _ := table.Grant(id, token); !reflect.DeepEqual(m.read(id, token), got) {
			return fmt.Sprintf("grant %d of %s:\n twin  %+v\n table %+v", token, id, m.read(id, token), got)
		}
		if got := table.clone().Describe(want); !reflect.DeepEqual(m.describe(l), got) {
			return fmt.Sprintf("holders of %s:\n twin  %+v\n table %+v", id, m.describe(l), got)
		}
	}
	if want, got := m.waiters(id), table.waiters(id); !slices.Equal(want, got) {
		return fmt.Sprintf("waiters of %s:\n twin  %+v\n table %+v", id, want, got)
	}
	return ""
}

// TestRestoredTableGoesOn: a table made of a clone goes on as the one did that
// was cloned, whatever happened to that one since, other clones included. A log
// applied twice does the same twice: that is the clone of an empty table.
func TestRestoredTableGoesOn(t *testing.T) {
	check := func(log []command.Entry) string {
		rng := rand.New(rand.NewPCG(uint64(len(log)), 2))
		cuts := []int{0, rng.IntN(len(log) + 1), rng.IntN(len(log) + 1)}
		table, views := newTable(), map[int]*tableView{}
		var first []recorded
		for i := range log {
			if slices.Contains(cuts, i) {
				views[i] = table.clone()
			}
			first = append(first, recordLog(table, log[i:i+1])...)
		}
		for cut, view := range views {
			for i, again := range recordLog(restore(view), log[cut:]) {
				if d := recordedDiff(first[cut+i], again); d != "" {
					return fmt.Sprintf("restored after %d entries, entry %d: %s", cut, cut+i, d)
				}
			}
		}
		return ""
	}
	forLogs(t, logCount(1000, 150), makeLog, check)
	forLogs(t, logCount(6, 2), makeLongQueueLog, check)
	forLogs(t, logCount(1, 0), makeCrowdedLog, check)
}

// recorded is all that shows of an entry.
type recorded struct {
	out  fsm.Outcome
	hash uint64
	next command.Time
	any  bool
}

func recordLog(table *table, log []command.Entry) (all []recorded) {
	for i := range log {
		r := recorded{out: table.apply(&log[i])}
		r.out.Results, r.out.Events = slices.Clone(r.out.Results), slices.Clone(r.out.Events)
		r.hash = table.Hash()
		r.next, r.any = table.NextEnd(command.Never)
		all = append(all, r)
	}
	return all
}

// recordedDiff calls the first twin and the second table where outcomes differ.
func recordedDiff(was, is recorded) string {
	if d := outcomeDiff(was.out, is.out); d != "" {
		return d
	}
	if was.hash != is.hash || was.next != is.next || was.any != is.any {
		return fmt.Sprintf("\n was %+v\n is  %+v", was, is)
	}
	return ""
}

// TestHashTellsStatesApart: equal hashes come from equal states only. The logs
// are variations of each other, so that states differ in little.
func TestHashTellsStatesApart(t *testing.T) {
	states := map[uint64]string{}
	check := func(log []command.Entry) string {
		log = log[:min(len(log), 15)]
		rng := rand.New(rand.NewPCG(uint64(len(log)), 3))
		variation := log
		for range 12 {
			m, table := newTwin(), newTable()
			for _, e := range variation {
				m.apply(&e)
				table.apply(&e)
				state := m.text()
				if other, ok := states[table.Hash()]; ok && other != state {
					return fmt.Sprintf("one hash for two states:\n%s\nand\n%s", other, state)
				}
				states[table.Hash()] = state
			}
			variation = vary(log, rng)
		}
		return ""
	}
	forLogs(t, logCount(300, 50), makeLog, check)
}

// vary returns a log in which one command is left out, is another client's,
// comes before the others of its entry, or comes an entry later.
func vary(log []command.Entry, rng *rand.Rand) []command.Entry {
	log = slices.Clone(log)
	if len(log) < 2 {
		return log
	}
	i := rng.IntN(len(log) - 1)
	e, next := &log[i], &log[i+1]
	if len(e.Commands) == 0 {
		return log
	}
	at := rng.IntN(len(e.Commands))
	c := e.Commands[at]
	e.Commands = slices.Delete(slices.Clone(e.Commands), at, at+1)
	switch rng.IntN(4) {
	case 0:
		c.Client = c.Client[:len(c.Client)-1] + "Z"
		fallthrough
	case 1:
		e.Commands = slices.Insert(e.Commands, 0, c)
	case 2:
		next.Commands = slices.Concat([]command.Command{c}, next.Commands)
		next.Bounds = e.Bounds
	}
	return log
}

// TestCodecKeepsWhatLogsHold: entries, commands and results come back from their
// bytes as they were.
func TestCodecKeepsWhatLogsHold(t *testing.T) {
	check := func(log []command.Entry) string {
		table := newTable()
		for i := range log {
			e, err := command.DecodeEntry(command.AppendEntry(nil, &log[i]))
			if d := codecDiff(log[i], e, err); d != "" {
				return d
			}
			for _, c := range log[i].Commands {
				c.Arrival = 0 // is not set on the way to the leader
				back, err := command.DecodeCommand(command.AppendCommand(nil, &c))
				if d := codecDiff(c, back, err); d != "" {
					return d
				}
			}
			for _, r := range table.apply(&log[i]).Results {
				back, err := command.DecodeResult(command.AppendResult(nil, &r))
				if d := codecDiff(r, back, err); d != "" {
					return d
				}
			}
		}
		return ""
	}
	forLogs(t, logCount(500, 50), makeLog, check)
}

func codecDiff[T any](was, is T, err error) string {
	if err != nil || !reflect.DeepEqual(was, is) {
		return fmt.Sprintf("error %v\n was %+v\n is  %+v", err, was, is)
	}
	return ""
}

func TestInvariants(t *testing.T) {
	forLogs(t, logCount(1500, testsize.Less[uint64](100, 300)), makeLog, auditLog)
	forLogs(t, logCount(1, 0), makeCrowdedLog, auditLog)
}

// auditor watches a table from outside. It knows what the table promises and
// none of the rules by which it keeps it.
type auditor struct {
	table *table
	locks map[string]bool        // all that a command has named
	holds map[int64]command.Lock // by token, after the last entry
	waits map[uint64]*auditedWait
	last  uint64              // the newest waiter's number
	token int64               // the newest token
	given map[int64][2]string // token → lock and holder
}

type auditedWait struct {
	lock     string
	id       command.Caller
	priority int32
	old      bool // waited before this entry, which did not touch it
	ended    bool
}

// before is the order of a queue.
func (w *auditedWait) before(number uint64, o *auditedWait, other uint64) bool {
	return w.priority > o.priority || w.priority == o.priority && number < other
}

func auditLog(log []command.Entry) string {
	a := &auditor{
		table: newTable(), locks: map[string]bool{}, holds: map[int64]command.Lock{},
		waits: map[uint64]*auditedWait{}, given: map[int64][2]string{},
	}
	for i := range log {
		if fault := a.step(&log[i]); fault != "" {
			return fmt.Sprintf("entry %d: %s", i, fault)
		}
	}
	return ""
}

func (a *auditor) step(e *command.Entry) string {
	for _, w := range a.waits {
		w.old = true
	}
	out := a.table.apply(e)
	for i := range e.Commands {
		a.locks[e.Commands[i].Lock] = true
	}
	if err := check(a.table); err != nil { // among the rest: no more is held than allowed, and nobody fits and waits
		return err.Error()
	}
	return cmp.Or(a.tokens(e, &out), a.joins(e, &out), a.leavings(&out), a.queues(out.More), a.losses(e, &out))
}

// tokens: each grant has a new one, above all earlier ones.
func (a *auditor) tokens(e *command.Entry, out *fsm.Outcome) string {
	newest := a.token
	grow := func(grants []command.Lock) string {
		last := a.token
		for _, v := range grants {
			holder := [2]string{v.ID, v.Owner + "/" + v.Request}
			if known, ok := a.given[v.Version]; ok && known == holder {
				continue // the same grant, acquired once more
			}
			if v.Version <= last {
				return fmt.Sprintf("token %d was granted after %d: %+v", v.Version, last, v)
			}
			a.given[v.Version], last = holder, v.Version
		}
		newest = max(newest, last)
		return ""
	}
	var byCommand, byEvent []command.Lock
	for i, r := range out.Results {
		k := e.Commands[i].Kind
		if (k == command.Acquire || k == command.Enqueue) && r.Code == pb.ErrorCode_OK && !r.Queued {
			byCommand = append(byCommand, r.Lock)
		}
	}
	for _, ev := range out.Events {
		if ev.Kind == fsm.Granted {
			byEvent = append(byEvent, ev.Lock)
		}
	}
	fault := cmp.Or(grow(byEvent), grow(byCommand))
	a.token = newest
	return fault
}

// joins: a waiter's number is new and stays with its lock and identity.
func (a *auditor) joins(e *command.Entry, out *fsm.Outcome) string {
	for i, r := range out.Results {
		if !r.Queued {
			continue
		}
		c := &e.Commands[i]
		w := a.waits[r.Waiter]
		switch {
		case w == nil && r.Waiter <= a.last:
			return fmt.Sprintf("waiter %d joined after %d", r.Waiter, a.last)
		case w == nil:
			w = &auditedWait{lock: c.Lock, id: c.Caller(), priority: c.Priority}
			a.waits[r.Waiter], a.last = w, r.Waiter
		case w.ended || w.lock != c.Lock || w.id != c.Caller():
			return fmt.Sprintf("command %d is attached to waiter %d, %+v", i, r.Waiter, w)
		case c.Kind == command.Enqueue:
			w.priority, w.old = c.Priority, false
		}
	}
	return ""
}

// leavings: a wait ends once, and a grant by turn goes to the first.
func (a *auditor) leavings(out *fsm.Outcome) string {
	granted := map[string][]uint64{}
	for _, ev := range out.Events {
		w := a.waits[ev.Waiter]
		if w == nil || w.ended || w.id != ev.ID || w.lock != ev.Lock.ID {
			return fmt.Sprintf("an end of %+v: %+v", w, ev)
		}
		w.ended = true
		if ev.Kind != fsm.Granted {
			continue
		}
		if ev.Lock.Owner != w.id.Client || ev.Lock.Request != w.id.Request {
			return fmt.Sprintf("granted to another: %+v", ev)
		}
		if w.old {
			granted[w.lock] = append(granted[w.lock], ev.Waiter)
		}
	}
	for number, o := range a.waits {
		for _, g := range granted[o.lock] {
			if o.old && !o.ended && o.before(number, a.waits[g], g) {
				return fmt.Sprintf("%s went to waiter %d while %d stood before it", o.lock, g, number)
			}
		}
	}
	for lock, turns := range granted {
		for i := 1; i < len(turns); i++ {
			if a.waits[turns[i]].before(turns[i], a.waits[turns[i-1]], turns[i-1]) {
				return fmt.Sprintf("%s went to waiter %d before %d", lock, turns[i-1], turns[i])
			}
		}
	}
	return ""
}

// queues: who has joined and not left waits, in order, and for a held lock. A
// sweep that stopped leaves locks that a read takes for free already.
func (a *auditor) queues(more bool) string {
	want := map[string][]uint64{}
	for number, w := range a.waits {
		if w.ended {
			delete(a.waits, number)
		} else {
			want[w.lock] = append(want[w.lock], number)
		}
	}
	for lock := range a.locks {
		q := want[lock]
		slices.SortFunc(q, func(x, y uint64) int {
			if a.waits[x].before(x, a.waits[y], y) {
				return -1
			}
			return 1
		})
		view, _ := a.table.Info(lock)
		var got []uint64
		for _, w := range a.table.waiters(lock) {
			got = append(got, w.Number)
		}
		if !slices.Equal(q, got) || int(view.Waiters) != len(q) {
			return fmt.Sprintf("waiters of %s: %v, %d in the view, should be %v", lock, got, view.Waiters, q)
		}
		if len(q) > 0 && !view.Held() && !more {
			return fmt.Sprintf("%s is free and has waiters: %v", lock, q)
		}
	}
	return ""
}

// losses: a grant ends by Release, by Withdraw, or when its end has come.
func (a *auditor) losses(e *command.Entry, out *fsm.Outcome) string {
	grants := map[int64]command.Lock{}
	see := func(v command.Lock) {
		if v.Held() && v.End >= grants[v.Version].End {
			grants[v.Version] = v
		}
	}
	for _, v := range a.holds {
		see(v)
	}
	for _, r := range out.Results {
		see(r.Lock)
	}
	for _, ev := range out.Events {
		see(ev.Lock)
	}
	clear(a.holds)
	view := a.table.clone()
	for lock := range a.locks {
		first, _ := a.table.Info(lock)
		for _, g := range view.Describe(first).Grants {
			a.holds[g.Version], _ = a.table.Grant(lock, g.Version)
			delete(grants, g.Version)
		}
	}
	for _, v := range grants {
		if v.End > a.table.Now() && !givenBack(e, out, v) {
			return fmt.Sprintf("lost before its end, now %d: %+v", a.table.Now(), v)
		}
	}
	return ""
}

func givenBack(e *command.Entry, out *fsm.Outcome, v command.Lock) bool {
	for i := range e.Commands {
		c := &e.Commands[i]
		released := c.Kind == command.Release && c.Client == v.Owner && c.Version == v.Version && out.Results[i].Code == pb.ErrorCode_OK
		withdrawn := c.Kind == command.Withdraw && c.Client == v.Owner && c.Request == v.Request
		if c.Lock == v.ID && (released || withdrawn) {
			return true
		}
	}
	return false
}

// TestTableAtTheEdges compares table and twin where random logs seldom go.
func TestTableAtTheEdges(t *testing.T) {
	testsize.FullOnly(t)
	limits := command.Bounds{LockWaiters: 100, Locks: 5000, Waiters: 5000}
	at := func(stamp command.Time, commands ...command.Command) command.Entry {
		return command.Entry{Stamp: stamp, Wall: int64(stamp), Bounds: limits, Commands: commands}
	}
	second := command.Time(twinSecond)
	forgotten := []command.Command{
		takeFor("y", "A", twinSecond, 0),
		{Kind: command.Release, Lock: "y", Client: "A", Version: 1},
		{Kind: command.Withdraw, Lock: "y", Client: "A", Request: "r"},
	}
	late := command.Command{Kind: command.Acquire, Lock: "y", Client: "A", Request: "r", Attempt: 1, TTL: twinSecond}
	for name, log := range map[string][]command.Entry{
		"a thousand ends at once": {at(0, takeMany(1000)...), at(second)},
		"a thousand and one":      {at(0, takeMany(1001)...), at(second), at(second)},
		// The first free lock ends before the stop, the second at its instant.
		"forgetting beside a stop": {
			at(0, forgotten...), at(1, takeFor("z", "A", 0, 0)), at(59*second+1, takeMany(1001)...),
			at(60*second + 1), at(60*second+1, late), at(60*second+1, late),
		},
		"forgetting behind a stop": {
			at(0, forgotten...), at(second, takeMany(1001)...), at(70 * second), at(70*second, late),
			at(70*second, late),
		},
		// A key that stood for a lapse stands for a time-out of that instant.
		"a lapse becomes a time-out": {
			at(0, takeFor("a", "A", 9*twinSecond, 0), takeFor("a", "B", twinSecond, 9*twinSecond),
				takeFor("a", "C", twinSecond, 2*twinSecond), command.Command{Kind: command.Detach, Lock: "a", Client: "B", Claim: 1}),
			at(second, command.Command{Kind: command.Enqueue, Lock: "a", Client: "B", TTL: twinSecond, Timeout: twinSecond}),
			at(2 * second),
		},
		"no end but never": {
			at(0, takeFor("a", "A", math.MaxInt64, 0), takeFor("a", "B", math.MaxInt64, math.MaxInt64)),
			at(command.Never - 1),
			at(command.Never-1, command.Command{Kind: command.Release, Lock: "a", Client: "A", Version: 1, Arrival: command.Never - 1}),
		},
		"an arrival beyond the stamp": {
			at(0, takeFor("a", "A", twinSecond, 0)),
			at(second-1, command.Command{Kind: command.Release, Lock: "a", Client: "A", Version: 1, Arrival: command.Never}),
		},
		"lengths of nothing": {
			at(0, takeFor("a", "A", 0, 0), takeFor("a", "B", 0, 0), takeFor("a", "C", 0, twinSecond)),
			at(1, takeFor("a", "D", 0, 0), takeFor("a", "D", -1, -1)),
		},
		"no name": {
			at(0, takeFor("a", "A", twinSecond, 0), takeFor("", "A", twinSecond, 0), takeFor("b", "", twinSecond, 0)),
			at(second-1, command.Command{Kind: command.Release, Client: "A", Version: 1, Arrival: second}, command.Command{Kind: command.Cancel, Lock: "b"}),
		},
		"promoted and lapsed in one entry": {
			at(0, takeFor("a", "A", twinSecond, 0), takeFor("a", "B", twinSecond, 9*twinSecond), takeFor("a", "C", twinSecond, 9*twinSecond),
				command.Command{Kind: command.Detach, Lock: "a", Client: "B", Claim: 1}),
			at(3*second, command.Command{Kind: command.Renew, Lock: "a", Client: "A", Version: 1, TTL: 1, Arrival: second}),
		},
		"much that is over already": churnLog(at),
	} {
		if d := disagreement(log, map[string]int{}); d != "" {
			t.Errorf("%s: %s", name, d)
		}
	}
}

func takeFor(lock string, client string, ttl, timeout command.Span) command.Command {
	return command.Command{Kind: command.Acquire, Lock: lock, Client: client, Wait: true, TTL: ttl, Timeout: timeout}
}

// takeMany takes n locks for a second, the last by name first.
func takeMany(n int) (commands []command.Command) {
	for i := range n {
		commands = append(commands, takeFor(fmt.Sprintf("l%04d", n-i), "A", twinSecond, 0))
	}
	return commands
}

// churnLog joins and leaves, takes and frees so often that what is over outweighs
// what stands, and then lets what stands end.
func churnLog(at func(command.Time, ...command.Command) command.Entry) []command.Entry {
	setup := []command.Command{takeFor("z", "A", twinSecond, 0), {Kind: command.Release, Lock: "z", Client: "A", Version: 1}}
	token := int64(1)
	for i := range 20 {
		token++
		lock, length := fmt.Sprint("l", i), command.Span(40+i*7%20)*twinSecond
		setup = append(setup, takeFor(lock, "A", length, 0), takeFor(lock, "C", twinSecond, length-twinSecond),
			command.Command{Kind: command.Renew, Lock: lock, Client: "A", Version: token, TTL: length + twinSecond})
	}
	log := []command.Entry{at(0, setup...)}
	for stamp := range command.Time(5) {
		e := at(stamp)
		if stamp == 3 { // until now z was the one freed first
			token++
			e.Commands = append(e.Commands, takeFor("z", "A", twinSecond, 0),
				command.Command{Kind: command.Release, Lock: "z", Client: "A", Version: token})
		}
		for range 1000 {
			token++
			e.Commands = append(e.Commands, takeFor("b", "A", twinSecond, 0),
				command.Command{Kind: command.Release, Lock: "b", Client: "A", Version: token},
				command.Command{Kind: command.Enqueue, Lock: "l7", Client: "B", TTL: twinSecond, Timeout: 60 * twinSecond},
				command.Command{Kind: command.Cancel, Lock: "l7", Client: "B"})
		}
		log = append(log, e)
	}
	for i := range command.Time(130) {
		log = append(log, at(i*command.Time(twinSecond)))
	}
	return log
}

// TestFreedLocksAreBounded fills the list of freed locks; the twin would take
// minutes for it.
func TestFreedLocksAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("a hundred thousand items")
	}
	table := newTable()
	token := int64(0)
	use := func(first, count int) {
		e := command.Entry{Stamp: 5, Bounds: command.Bounds{Locks: math.MaxInt64}}
		for i := range count {
			token++
			// The order of freeing is not the order of names.
			c := command.Command{Kind: command.Acquire, Lock: fmt.Sprintf("%06d", 900_000-first-i), Client: "A", TTL: twinSecond}
			e.Commands = append(e.Commands, c, command.Command{Kind: command.Release, Lock: c.Lock, Client: "A", Version: token})
		}
		table.apply(&e)
	}
	known := func(i int) bool { _, ok := table.Info(fmt.Sprintf("%06d", 900_000-i)); return ok }
	for first := 0; first < twinMaxFreed; first += 1000 {
		use(first, 1000)
	}
	use(0, 1) // freed anew: now the last in line
	if !known(0) || !known(1) {
		t.Fatal("dropped although there are not too many")
	}
	use(twinMaxFreed, 1)
	if known(1) || !known(0) || !known(2) || !known(twinMaxFreed) {
		t.Errorf("one too many; known are: first %v, last but freed anew %v, next %v, new %v",
			known(1), known(0), known(2), known(twinMaxFreed))
	}
}

// TestRememberedRequestsAreBounded fills the memory of withdrawn requests.
func TestRememberedRequestsAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("a hundred thousand items")
	}
	table := newTable()
	withdraw := func(stamp command.Time, clients ...string) {
		e := command.Entry{Stamp: stamp}
		for _, c := range clients {
			e.Commands = append(e.Commands, command.Command{Kind: command.Withdraw, Lock: "a", Client: c, Request: "r"})
		}
		table.apply(&e)
	}
	refused := func(client string) bool {
		ask := command.Command{Kind: command.Acquire, Lock: "a", Client: client, Request: "r", Attempt: 1, TTL: twinSecond}
		out := table.apply(&command.Entry{Commands: []command.Command{ask}, Bounds: command.Bounds{Locks: 1}})
		return out.Results[0].Code == pb.ErrorCode_NOT_WAITING
	}
	for first := 0; first < twinMaxRequests; first += 1000 {
		var clients []string
		for i := range 1000 {
			clients = append(clients, fmt.Sprintf("%06d", first+i))
		}
		withdraw(5, clients...)
	}
	if !refused("000000") {
		t.Fatal("forgotten although there are not too many")
	}
	withdraw(5, " ") // sorts before all, so that it goes itself
	if refused(" ") || !refused("000000") {
		t.Error("at equal ends it is not the smallest identity that goes")
	}
	withdraw(6, "!", "000001")
	if !refused("!") || refused("000000") || !refused("000001") || !refused("000002") {
		t.Error("it is not the one that ends first that goes")
	}
}

// TestNoEndIsLost lets many more ends come than one sweep may end, at an instant
// each and in no order.
func TestNoEndIsLost(t *testing.T) {
	const many = 9_973 // a prime: i*4999%many is each number once
	table := newTable()
	limits := command.Bounds{LockWaiters: many, Locks: many, Waiters: many}
	e := command.Entry{Bounds: limits, Commands: []command.Command{takeFor("a", "A", math.MaxInt64, 0)}}
	for i := range many {
		e.Commands = append(e.Commands, takeFor("a", fmt.Sprint("W", i), twinSecond, command.Span(1+i*4999%many)))
	}
	table.apply(&e)
	order := map[uint64]int{}
	for i := range many {
		order[uint64(i+1)] = i * 4999 % many
	}
	for ended := 0; ended < many; {
		out := table.apply(&command.Entry{Stamp: many})
		for _, ev := range out.Events {
			if order[ev.Waiter] != ended || ev.Kind != fsm.TimedOut {
				t.Fatalf("end %d is the one of number %d", ended, order[ev.Waiter])
			}
			ended++
		}
		if left := many - ended; len(out.Events) != min(1000, left+len(out.Events)) || out.More != (left > 0) {
			t.Fatalf("%d ended, %d are left, more is %v", len(out.Events), left, out.More)
		}
	}
}

// mustOccur are the situations that the random logs have to reach: all that the
// twin names, but the two bounds of 100 000, which have tests of their own.
var mustOccur = []string{
	"abandon: another claim stands",
	"abandon: ends the wait",
	"abandon: of an enqueued wait",
	"acquire: claims a detached grant",
	"acquire: held",
	"acquire: held, no wait, the identity waits already",
	"acquire: refused as remembered",
	"acquire: the claim of a detached grant shortens it",
	"acquire: the holder extends",
	"acquire: the holder would shorten",
	"acquire: the holder's request again",
	"acquire: the holder's request is retried",
	"acquire: a grant has a second asker",
	"acquire: a second call is told of a grant",
	"acquire: told again LOCK_HELD",
	"acquire: told again RATE_LIMITED",
	"acquire: told again TIMEOUT",
	"acquire: told again WAIT_QUEUE_FULL",
	"cancel: any",
	"cancel: by version",
	"cancel: not waiting",
	"cancel: other version",
	"claim: a plain call prolongs the wait",
	"claim: a plain call would shorten the wait",
	"claim: marks the wait as retried",
	"claim: a wait has a second asker",
	"claim: a second call waits",
	"claim: of a detached wait",
	"claim: of an enqueued wait",
	"detach: a grant ends early",
	"detach: a grant ends soon anyway",
	"detach: again",
	"detach: another claim stands",
	"detach: detaches",
	"detach: of a grant that others know of",
	"detach: of an enqueued wait",
	"detach: of another grant",
	"enqueue: again, changes the priority",
	"enqueue: again, of a detached wait",
	"enqueue: again, shortens the wait",
	"enqueue: by the holder",
	"enqueue: takes over an Acquire's wait",
	"enqueue: the client holds by a request",
	"entry: stamp older than the table",
	"entry: stamp repeated",
	"expired: a detached grant",
	"expired: a grant leaves no trace",
	"expired: the request is remembered",
	"first: a detached wait keeps its end",
	"first: a wait is detached",
	"first: an enqueued wait stays attached",
	"first: floor below the token",
	"first: floor ignored",
	"first: floor raises the token",
	"granted: a freed lock",
	"granted: an unknown lock",
	"join: overtakes by priority",
	"promotion: of a detached wait",
	"promotion: of a retried request",
	"promotion: of a wait that a new term detached",
	"promotion: of an enqueued wait",
	"promotion: passes over a wait that is overdue",
	"promotion: passes over a wait that nobody claimed in time",
	"promotion: the new end is due already",
	"refused: the queue is full",
	"refused: too many bytes",
	"refused: too many locks",
	"refused: too many waiters",
	"release: LOCK_NOT_FOUND",
	"release: LOCK_NOT_HELD",
	"release: NOT_LOCK_OWNER",
	"release: OK",
	"release: VERSION_MISMATCH",
	"release: promotes",
	"remembered: a refused attempt",
	"remembered: the request of a wait that timed out",
	"remembered: the request of an ended grant",
	"renew: LOCK_NOT_FOUND",
	"renew: LOCK_NOT_HELD",
	"renew: NOT_LOCK_OWNER",
	"renew: OK",
	"renew: VERSION_MISMATCH",
	"renew: a second call is told of a grant",
	"renew: extends",
	"renew: of a detached grant",
	"renew: would shorten",
	"settle: end before due",
	"settle: end exactly due",
	"share: a further holder asks again",
	"share: a further holder renews or releases",
	"share: fits, and must not pass",
	"share: passes waiters of a lower priority",
	"share: refused, too many locks",
	"share: served after a change of priority",
	"share: served after a waiter has left",
	"share: settled because it is named",
	"share: several are served at once",
	"share: the first of several ends",
	"sweep: a detached wait lapses",
	"sweep: a freed lock is forgotten",
	"sweep: a held lock",
	"sweep: a request is forgotten",
	"sweep: a wait times out",
	"queued: far behind",
	"read: a grant whose end has come",
	"sweep: end exactly at the stamp",
	"sweep: stops at its cap",
	"sweep: time-out and detachment end together",
	"withdraw: a grant",
	"withdraw: a remembered request",
	"withdraw: a wait",
	"withdraw: promotes",
	"withdraw: spares the grant of another asker",
	"withdraw: the grant of its asker",
}

// bytesSource is randomness that bytes decide: two of them each draw, by its
// upper bits, which are those that show. The lower ones go on when no bytes are
// left, or what draws again until it likes a number would do so for ever.
type bytesSource struct {
	rest  []byte
	count uint64
}

func (s *bytesSource) Uint64() uint64 {
	s.count++
	drawn := s.count * 0x9e3779b97f4a7c15 >> 16
	for i := range min(2, len(s.rest)) {
		drawn |= uint64(s.rest[i]) << (56 - 8*i)
	}
	s.rest = s.rest[min(2, len(s.rest)):]
	return drawn
}

// FuzzTwin: whatever sequence of entries the bytes make, the table and its twin
// agree on every result and event, on what reads and listings say, and on what
// ends next; tables that were restored on the way from a clone, or from the bytes
// of a snapshot, go on as the one that was not, to the last bit of the hash.
func FuzzTwin(f *testing.F) {
	for seed := range uint64(6) {
		rng := rand.New(rand.NewPCG(seed, 4))
		b := make([]byte, 1200)
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		source := &bytesSource{rest: b[:min(len(b), 6000)]}
		m := drawLogs(rand.New(source))
		r := restored{t: t, twin: newTwin(), through: newTable(), again: newTable()}
		for len(source.rest) > 0 && len(m.log) < 150 {
			m.add(m.entry())
			if way := m.rng.IntN(8); way < 2 {
				r.restore(way == 0)
			}
			if d := r.apply(&m.log[len(m.log)-1]); d != "" {
				t.Fatalf("entry %d: %s\n%s", len(m.log)-1, d, logText(m.log))
			}
		}
	})
}

// restored is a twin, a table that runs through, and one that is made anew.
type restored struct {
	t              *testing.T
	twin           *twin
	through, again *table
}

func (r *restored) restore(fromBytes bool) {
	if !fromBytes {
		r.again = restore(r.again.clone())
		return
	}
	raw := snapshotBytes(r.t, snapshotOf(r.again))
	_, table, err := loadSnapshot(strings.NewReader(string(raw)))
	if err != nil {
		r.t.Fatalf("load a snapshot just taken: %v", err)
	}
	r.again = table
}

// apply applies an entry to all three and tells where they first differ.
func (r *restored) apply(e *command.Entry) string {
	want := r.twin.apply(e)
	was := recordLog(r.through, []command.Entry{*e})[0]
	if d := outcomeDiff(want, was.out); d != "" {
		return d
	}
	if d := stateDiff(r.twin, r.through, e, true); d != "" {
		return d
	}
	if d := recordedDiff(was, recordLog(r.again, []command.Entry{*e})[0]); d != "" {
		return "restored: " + d
	}
	if err := check(r.through); err != nil {
		return err.Error()
	}
	return r.listings()
}

// listings compares what listings say: page by page, and with filters.
func (r *restored) listings() string {
	for _, filter := range []fsm.Filter{
		{}, {OnlyHeld: true}, {OnlyContested: true}, {Owner: "A"}, {Owner: "*B"}, {ID: "?"}, {ID: "b*"},
		{Before: r.twin.time.Plus(5 * twinSecond), HasBefore: true}, {After: r.twin.time.Plus(twinSecond), HasAfter: true},
	} {
		want := r.twin.list(filter)
		for _, table := range []*table{r.through, r.again} {
			got, view := []fsm.Listed(nil), table.clone()
			for q := (fsm.Query{Filter: filter, Limit: 2, Waiters: true}); ; {
				page := view.List(&q)
				if page.Total != len(want) {
					return fmt.Sprintf("listing with %+v: %d in all, the twin has %d", filter, page.Total, len(want))
				}
				got = append(got, page.Locks...)
				if !page.More {
					break
				}
				q.StartAfter = got[len(got)-1].ID
			}
			if len(got) != len(want) || len(got) > 0 && !reflect.DeepEqual(want, got) {
				return fmt.Sprintf("listing with %+v:\n twin  %+v\n table %+v", filter, want, got)
			}
		}
	}
	return ""
}

// list is all that meets a filter, by id. A pattern is a name with one wildcard
// at an end, or nothing.
func (m *twin) list(f fsm.Filter) (all []fsm.Listed) {
	meets := func(v command.Lock) bool {
		held := v.Owner != ""
		switch {
		case f.OnlyHeld && !held, f.OnlyContested && v.Waiters == 0:
		case f.HasBefore && (!held || v.End > f.Before), f.HasAfter && (!held || v.End < f.After):
		case f.Owner == "A" && v.Owner != "A", f.Owner == "*B" && !strings.HasSuffix(v.Owner, "B"):
		case f.ID == "?" && len(v.ID) != 1, f.ID == "b*" && !strings.HasPrefix(v.ID, "b"):
		default:
			return true
		}
		return false
	}
	for _, l := range m.locks {
		if meets(m.read(l.id, 0)) || l.find(func(g *twinGrant) bool { return meets(m.read(l.id, g.version)) }) != nil {
			all = append(all, m.describe(l))
		}
	}
	slices.SortFunc(all, func(a, b fsm.Listed) int { return strings.Compare(a.ID, b.ID) })
	return all
}
