package raftlock

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/raftlock/raftlock/internal/model/codec/codectest"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// TestTableConversations reads testdata/table: what the lock table says to one
// command after another. Each step also runs on a table that was restored from
// a clone a moment before, which must answer alike, and is followed by check.
//
//	entry stamp=10s [format=2] [wall=µs] [first] [floor=n] [bounds=(lock,locks,waiters[,bytes])]
//	  one command a line:
//	  KIND LOCK CLIENT[/REQUEST] [ttl=] [wait=|timeout=] [prio=] [attempt=] [v=] [claim=] [at=] [meta=k:v,…] [share=WEIGHT/LIMIT]
//	fill stamp=1s n=3 ttl=5s [clients…]   takes n locks named f0000…, an entry for each thousand
//	state                                 prints all that is replicated
//	next                                  prints the next end
//
// A command arrives (at=) when its entry is stamped unless it says otherwise.
func TestTableConversations(t *testing.T) {
	t.Parallel()
	datadriven.Walk(t, "testdata/table", func(t *testing.T, path string) {
		c := &conversation{t: t, table: newTable()}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd != "fill" { // a filled table is slow to check, and the next directive checks it
				defer func() { requireSound(t, c.table, d.Pos) }()
			}
			switch d.Cmd {
			case "entry":
				return c.entry(d)
			case "fill":
				return c.fill(d)
			case "state":
				return printState(c.table)
			case "next":
				end, ok := c.table.NextEnd(command.Never)
				return fmt.Sprintln(printTime(end), ok)
			}
			d.Fatalf(t, "unknown directive %q", d.Cmd)
			return ""
		})
	})
}

type conversation struct {
	t     *testing.T
	table *table
}

// apply runs an entry on the table and on a copy that was loaded just now.
func (c *conversation) apply(pos string, e *command.Entry) fsm.Outcome {
	loaded := restore(c.table.clone())
	want := printOutcome(e, loaded.apply(e))
	out := c.table.apply(e)
	if got := printOutcome(e, out); got != want {
		c.t.Fatalf("%s: a loaded table answers\n%s\na running one\n%s", pos, want, got)
	}
	if c.table.Hash() != loaded.Hash() {
		c.t.Fatalf("%s: a loaded table has another hash", pos)
	}
	return out
}

func (c *conversation) entry(d *datadriven.TestData) string {
	e := c.header(d)
	for _, line := range strings.Split(d.Input, "\n") {
		if line = strings.TrimSpace(line); line != "" {
			e.Commands = append(e.Commands, c.command(d, line, e.Stamp))
		}
	}
	return printOutcome(e, c.apply(d.Pos, e))
}

func (c *conversation) header(d *datadriven.TestData) *command.Entry {
	e := &command.Entry{Stamp: c.table.Now(), Bounds: command.Bounds{LockWaiters: 100, Locks: 100_000, Waiters: 1000, Bytes: 1 << 30}}
	for _, a := range d.CmdArgs {
		switch a.Key {
		case "stamp":
			e.Stamp = parseTime(c.t, d.Pos, a.Vals[0])
		case "format":
			e.Format = command.Format(parseInt(c.t, d.Pos, a.Vals[0]))
		case "wall":
			e.Wall = parseInt(c.t, d.Pos, a.Vals[0])
		case "first":
			e.First = true
		case "floor":
			e.Floor = parseInt(c.t, d.Pos, a.Vals[0])
		case "bounds":
			e.Bounds.LockWaiters = parseInt(c.t, d.Pos, a.Vals[0])
			e.Bounds.Locks = parseInt(c.t, d.Pos, a.Vals[1])
			e.Bounds.Waiters = parseInt(c.t, d.Pos, a.Vals[2])
			if len(a.Vals) > 3 {
				e.Bounds.Bytes = parseInt(c.t, d.Pos, a.Vals[3])
			}
		}
	}
	if e.Wall == 0 {
		e.Wall = int64(e.Stamp) / 1000 // readable: the wall clock is cluster time
	}
	return e
}

var kindNames = map[string]command.Kind{
	"acquire": command.Acquire, "release": command.Release, "renew": command.Renew, "enqueue": command.Enqueue,
	"cancel": command.Cancel, "withdraw": command.Withdraw, "abandon": command.Abandon, "detach": command.Detach,
}

func (c *conversation) command(d *datadriven.TestData, line string, stamp command.Time) command.Command {
	words := strings.Fields(line)
	if len(words) < 3 || kindNames[words[0]] == 0 {
		d.Fatalf(c.t, "no command: %q", line)
	}
	cmd := command.Command{Kind: kindNames[words[0]], Lock: words[1], Arrival: stamp}
	cmd.Client, cmd.Request, _ = strings.Cut(words[2], "/")
	for _, w := range words[3:] {
		key, val, _ := strings.Cut(w, "=")
		switch key {
		case "ttl":
			cmd.TTL = command.Span(parseTime(c.t, d.Pos, val))
		case "wait", "timeout":
			cmd.Wait, cmd.Timeout = key == "wait", command.Span(parseTime(c.t, d.Pos, val))
		case "prio":
			cmd.Priority = int32(parseInt(c.t, d.Pos, val))
		case "attempt":
			cmd.Attempt = int32(parseInt(c.t, d.Pos, val))
		case "v":
			cmd.Version = parseInt(c.t, d.Pos, val)
		case "claim":
			cmd.Claim = uint64(parseInt(c.t, d.Pos, val))
		case "at":
			cmd.Arrival = parseTime(c.t, d.Pos, val)
		case "share":
			weight, limit, _ := strings.Cut(val, "/")
			cmd.Share = command.Share{Weight: int32(parseInt(c.t, d.Pos, weight)), Limit: int32(parseInt(c.t, d.Pos, limit))}
		case "meta":
			for _, kv := range strings.Split(val, ",") {
				k, v, _ := strings.Cut(kv, ":")
				cmd.Metadata = append(cmd.Metadata, command.Pair{Key: k, Value: v})
			}
		default:
			d.Fatalf(c.t, "unknown word %q", w)
		}
	}
	return cmd
}

func (c *conversation) fill(d *datadriven.TestData) string {
	e := c.header(d)
	var n int
	ttl, release := "1h", false
	for _, a := range d.CmdArgs {
		switch a.Key {
		case "n":
			n = int(parseInt(c.t, d.Pos, a.Vals[0]))
		case "ttl":
			ttl = a.Vals[0]
		case "release":
			release = true
		}
	}
	e.Bounds.Locks = 1 << 40
	for i := range n {
		id := fmt.Sprintf("f%06d", i)
		cmd := command.Command{Kind: command.Acquire, Lock: id, Client: "filler", TTL: command.Span(parseTime(c.t, d.Pos, ttl)), Arrival: e.Stamp}
		if l, ok := c.table.Info(id); release && ok {
			cmd = command.Command{Kind: command.Release, Lock: id, Client: "filler", Version: l.Version, Arrival: e.Stamp}
		}
		e.Commands = append(e.Commands, cmd)
		if len(e.Commands) == 1000 || i == n-1 {
			c.table.apply(e)
			e.Commands = nil
		}
	}
	return summary(c.table)
}

func summary(t *table) string {
	return fmt.Sprintf("%d locks, %d held, %d contested, %d waiters, %d remembered\n",
		t.locks.len(), t.HeldCount(), t.ContestedCount(), t.WaiterCount(), t.finished.len())
}

func parseTime(t *testing.T, pos, s string) command.Time {
	switch s {
	case "never":
		return command.Never
	case "never-1s":
		return command.Never - command.Time(time.Second)
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		t.Fatalf("%s: %v", pos, err)
	}
	return command.Time(d)
}

func parseInt(t *testing.T, pos, s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", pos, err)
	}
	return n
}

func printTime(t command.Time) string {
	if t == command.Never {
		return "never"
	}
	return time.Duration(t).String()
}

func printIdentity(client, request string) string {
	if request == "" {
		return client
	}
	return client + "/" + request
}

func printLock(l *command.Lock) string {
	var b strings.Builder
	b.WriteString(l.ID)
	switch {
	case l.Held():
		fmt.Fprintf(&b, " held by %s v=%d end=%s acquired=%d", printIdentity(l.Owner, l.Request), l.Version, printTime(l.End), l.Acquired)
	case l.Version == 0 && l.Modified == 0:
		return b.String() + " unknown"
	default:
		fmt.Fprintf(&b, " free v=%d", l.Version)
	}
	if l.Floor != 0 {
		fmt.Fprintf(&b, " floor=%d", l.Floor)
	}
	fmt.Fprintf(&b, " modified=%d waiters=%d", l.Modified, l.Waiters)
	for _, p := range l.Metadata {
		fmt.Fprintf(&b, " %s:%s", p.Key, p.Value)
	}
	return b.String()
}

var codeNames = pb.ErrorCode_name

func printOutcome(e *command.Entry, out fsm.Outcome) string {
	var b strings.Builder
	for i, r := range out.Results {
		fmt.Fprintf(&b, "%s:", codeNames[int32(r.Code)])
		if r.Queued {
			fmt.Fprintf(&b, " queued waiter=%d claim=%d position=%d", r.Waiter, r.Claim, r.Position)
		} else if r.Claim != 0 {
			b.WriteString(" one-call")
		}
		if r.Promoted {
			b.WriteString(" promoted")
		}
		if r.Limit != 0 {
			fmt.Fprintf(&b, " limit=%d", r.Limit)
		}
		if len(out.Results) > 1 {
			fmt.Fprintf(&b, " (%s)", printIdentity(e.Commands[i].Client, e.Commands[i].Request))
		}
		fmt.Fprintf(&b, "  %s\n", printLock(&r.Lock))
	}
	const most = 12
	for i, ev := range out.Events {
		if i == most {
			fmt.Fprintf(&b, "… %d more events\n", len(out.Events)-most)
			break
		}
		kind := map[fsm.EventKind]string{
			fsm.Granted: "granted", fsm.TimedOut: "timed out", fsm.Cancelled: "cancelled", fsm.Lapsed: "lapsed",
		}[ev.Kind]
		if ev.Claim != 0 {
			kind += " one-call"
		}
		fmt.Fprintf(&b, "event: waiter %d (%s) %s  %s\n", ev.Waiter, printIdentity(ev.ID.Client, ev.ID.Request), kind, printLock(&ev.Lock))
	}
	if out.Expired > 0 {
		fmt.Fprintf(&b, "expired: %d\n", out.Expired)
	}
	if out.More {
		b.WriteString("more\n")
	}
	if b.Len() == 0 {
		return "nothing\n"
	}
	return b.String()
}

// printState prints everything that is replicated, in the order of the trees.
func printState(t *table) string {
	var b strings.Builder
	fmt.Fprintf(&b, "time=%s token=%d seq=%d freeings=%d\n", printTime(t.now), t.lastToken, t.lastSeq, t.freeCount)
	b.WriteString(summary(t))
	t.locks.from("", func(l *lockRecord) bool {
		view := l.view()
		b.WriteString(printLock(&view))
		if !l.held() {
			fmt.Fprintf(&b, " place=%d listed-until=%s", l.since, printTime(l.end))
		}
		b.WriteString(printGrant(l))
		t.shares.tree.of(l.id, func(g lockRecord) bool {
			fmt.Fprintf(&b, "  and by %s v=%d end=%s%s", printIdentity(g.owner, g.request), g.version, printTime(g.end), printGrant(&g))
			return true
		})
		t.queue.tree.of(l.id, func(w waiter) bool {
			b.WriteString("  " + printWaiter(&w) + "\n")
			return true
		})
		return true
	})
	t.finished.tree.Ascend(func(r finishedRequest) bool {
		fmt.Fprintf(&b, "remembers %s of %s until %s", printIdentity(r.id.Client, r.id.Request), r.lock, printTime(r.end))
		if r.answer.code != 0 {
			fmt.Fprintf(&b, " told %s limit=%d", r.answer.code, r.answer.limit)
		}
		b.WriteByte('\n')
		return true
	})
	return b.String()
}

// printGrant ends the line of a grant.
func printGrant(g *lockRecord) string {
	text := printShare(g.options.requestedShare())
	if g.flags&lockUnclaimed != 0 {
		text += " unclaimed"
	}
	if g.flags&lockRetried != 0 {
		text += " retried"
	}
	if g.flags&lockOneCall != 0 {
		text += " one-call"
	}
	return text + "\n"
}

func printShare(s command.Share) string {
	if !s.IsSet() {
		return ""
	}
	return fmt.Sprintf(" share=%d/%d", s.Weight, s.Limit)
}

func printWaiter(w *waiter) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d %s claim=%d prio=%d v=%d ttl=%s timeout=%s joined=%d", w.number, printIdentity(w.client, w.request),
		w.claim, w.priority, w.version, printTime(command.Time(w.ttl)), printTime(w.timeout), w.joined)
	for _, p := range w.options.pairs() {
		fmt.Fprintf(&b, " %s:%s", p.Key, p.Value)
	}
	b.WriteString(printShare(w.options.requestedShare()))
	if w.flags&waiterDetached != 0 {
		fmt.Fprintf(&b, " detached-until=%s", printTime(w.detachEnd))
	}
	if w.flags&waiterEnqueued != 0 {
		b.WriteString(" enqueued")
	}
	if w.flags&waiterRetried != 0 {
		b.WriteString(" retried")
	}
	if w.flags&waiterOneCall != 0 {
		b.WriteString(" one-call")
	}
	if w.flags&waiterNewTerm != 0 {
		b.WriteString(" new-term")
	}
	return b.String()
}

func requireSound(t *testing.T, tab *table, where string) {
	t.Helper()
	if err := check(tab); err != nil {
		t.Fatalf("%s: %v\n%s", where, err, printState(tab))
	}
}

// check compares a table with its own invariants, and all that is derived with
// what it is derived from. It costs a walk of everything.
func check(t *table) error {
	c := checker{
		t: t, keys: map[timer]bool{}, numbers: map[uint64]bool{}, tokens: map[int64]string{},
		queued: map[string]int32{}, freed: map[freeLock]bool{},
	}
	for _, f := range t.freeLocks.queue[t.freeLocks.head:] {
		c.freed[f] = true
	}
	for i := range t.timers.len() {
		c.keys[*t.timers.at(i)] = true
		if i > 0 && t.timers.at(i).before(t.timers.at((i-1)/2)) {
			c.failf("heap out of order at %d", i)
		}
	}
	t.queue.tree.Ascend(c.waiter)
	t.locks.from("", c.lock)
	t.finished.tree.Ascend(c.request)
	c.totals()
	return c.err
}

type checker struct {
	t                *table
	err              error
	keys             map[timer]bool
	numbers          map[uint64]bool
	tokens           map[int64]string
	queued           map[string]int32
	locks, queue     uint64 // sums
	memory           uint64
	bytes            int64
	held, contested  int
	shares, tallies  int
	shareSum         uint64
	free, remembered int
	freed            map[freeLock]bool
}

func (c *checker) failf(format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf(format, args...)
	}
}

func (c *checker) waiter(w waiter) bool {
	c.queue += w.hash()
	c.bytes += w.bytes()
	c.queued[w.lock]++
	end, kind := w.end()
	if w.timerAt == 0 && end != 0 || w.timerAt > end || w.timerAt == end && w.timerKind > kind {
		c.failf("waiter %d ends at %d, its key is %d", w.number, end, w.timerAt)
	}
	if !c.keys[w.timer()] {
		c.failf("waiter %d has no key at %d", w.number, w.timerAt)
	}
	if c.numbers[w.number] || w.number > w.claim || w.claim > c.t.lastSeq {
		c.failf("waiter %d, claim %d, seq %d", w.number, w.claim, c.t.lastSeq)
	}
	c.numbers[w.number] = true
	if got, ok := c.t.queue.find(w.lock, w.identity()); !ok || got.number != w.number {
		c.failf("waiter %d is not in the index", w.number)
	}
	if w.flags&waiterNewTerm != 0 && w.flags&waiterDetached == 0 || w.flags&waiterOneCall != 0 && w.flags&waiterEnqueued != 0 {
		c.failf("waiter %d has flags %b", w.number, w.flags)
	}
	if w.flags&waiterRetried != 0 && w.request == "" || w.flags&waiterEnqueued != 0 && w.flags&waiterDetached != 0 {
		c.failf("waiter %d has flags %b", w.number, w.flags)
	}
	return true
}

func (c *checker) lock(l *lockRecord) bool {
	c.locks += l.hash()
	c.bytes += l.bytes()
	if l.waiters != c.queued[l.id] {
		c.failf("%s counts %d waiters, has %d", l.id, l.waiters, c.queued[l.id])
	}
	delete(c.queued, l.id)
	if l.waiters > 0 {
		c.contested++
	}
	if l.version > c.t.lastToken || c.tokens[l.version] != "" {
		c.failf("%s has token %d, so has %q; the last is %d", l.id, l.version, c.tokens[l.version], c.t.lastToken)
	}
	c.tokens[l.version] = l.id
	cached, _ := c.t.locks.find(l.id)
	if item, _ := c.t.locks.tree.Get(lockItem{id: l.id}); item.cell != cached.cell {
		c.failf("%s is stale in the cache", l.id)
	}
	if l.held() {
		c.held++
		c.grant(l, 0)
		c.holders(l)
	} else {
		c.freeLock(l)
	}
	return true
}

// holders checks the further grants of a held lock, and who may wait beside them.
func (c *checker) holders(l *lockRecord) {
	var all tally
	first := l.options.requestedShare()
	c.t.shares.tree.of(l.id, func(g lockRecord) bool {
		c.grant(&g, uint64(g.version))
		c.shares, c.shareSum, c.bytes = c.shares+1, c.shareSum+g.hash(), c.bytes+g.bytes()
		all = tally{all.weight + int64(g.options.share.Weight), append(all.limits, g.options.share.Limit)}
		if g.version <= l.version || g.version > c.t.lastToken || c.t.shares.index[callerKey{g.id, g.holder()}] != g.version {
			c.failf("%s has a further grant with token %d", l.id, g.version)
		}
		return true
	})
	slices.Sort(all.limits)
	if kept := c.t.shares.tallies[l.id]; kept.weight != all.weight || !slices.Equal(kept.limits, all.limits) {
		c.failf("%s has the tally %v, want %v", l.id, kept, all)
	}
	if len(all.limits) > 0 {
		c.tallies++
	}
	weight, limit := all.weight+int64(max(first.Weight, 1)), slices.Min(append(all.limits, max(first.Limit, 1)))
	if weight > int64(limit) {
		c.failf("the holders of %s weigh %d, their limit is %d", l.id, weight, limit)
	}
	w, waits := c.t.queue.first(l.id)
	if want := w.options.requestedShare(); waits && len(all.limits)+1 < maxHolders && weight+int64(want.Weight) <= int64(min(limit, want.Limit)) {
		c.failf("waiter %d of %s fits, and waits", w.number, l.id)
	}
}

func (c *checker) grant(l *lockRecord, number uint64) {
	if l.timerAt == 0 && l.end != 0 || l.timerAt > l.end {
		c.failf("%s ends at %d, its key is %d", l.id, l.end, l.timerAt)
	}
	if !c.keys[timer{end: l.timerAt, kind: endHeld, lock: l.id, number: number}] {
		c.failf("%s has no key at %d", l.id, l.timerAt)
	}
	if l.flags&lockUnclaimed != 0 && l.flags&lockOneCall != 0 {
		c.failf("%s is unclaimed, and one call knows of it", l.id)
	}
	if l.flags&lockRetried != 0 && l.request == "" {
		c.failf("%s is retried without a request", l.id)
	}
}

func (c *checker) freeLock(l *lockRecord) {
	c.free++
	if l.waiters != 0 || l.request != "" || l.options != nil || l.flags != 0 {
		c.failf("%s is free and has a holder's data or waiters", l.id)
	}
	if !c.freed[freeLock{id: l.id, order: uint64(l.since), end: l.end}] || uint64(l.since) > c.t.freeCount {
		c.failf("%s is not in the order of freeing at %d", l.id, l.since)
	}
}

func (c *checker) request(r finishedRequest) bool {
	c.memory += r.hash()
	c.remembered++
	if end, ok := c.t.finished.index[callerKey{r.lock, r.id}]; !ok || end != r.end {
		c.failf("%v is not in the index", r)
	}
	return true
}

func (c *checker) totals() {
	t := c.t
	for lock := range c.queued {
		c.failf("%s has waiters and is not there", lock)
	}
	if c.held != t.HeldCount() || c.contested != t.ContestedCount() || len(c.numbers) != t.WaiterCount() {
		c.failf("counted %d held, %d contested, %d waiters", c.held, c.contested, len(c.numbers))
	}
	if c.free != t.freeLocks.len() || c.free > maxFreeLocks || c.remembered != t.finished.len() || c.remembered > maxFinishedRequests {
		c.failf("counted %d free, %d remembered", c.free, c.remembered)
	}
	if len(t.queue.index) != len(c.numbers) {
		c.failf("%d in the index of the queues", len(t.queue.index))
	}
	if c.locks != t.locks.sum || c.queue != t.queue.sum || c.memory != t.finished.sum {
		c.failf("the sums of the hashes do not add up")
	}
	if s := &t.shares; c.shares != s.len() || c.shares != len(s.index) || c.tallies != len(s.tallies) || c.shareSum != s.sum {
		c.failf("counted %d further grants of %d locks", c.shares, c.tallies)
	}
	if c.bytes != t.bytes() {
		c.failf("counted %d bytes, the table says %d", c.bytes, t.bytes())
	}
	if loaded := restore(t.clone()); loaded.Hash() != t.Hash() {
		c.failf("a loaded copy has another hash")
	}
}

// TestGoldenHash pins the state hash: members of neighbouring builds compare
// theirs, so that a change of it needs a new format in the handshake.
func TestGoldenHash(t *testing.T) {
	for v, path := range map[command.Format]string{1: "testdata/statehash.txt", 2: "testdata/statehash2.txt"} {
		requireHashes(t, v, path)
	}
}

func requireHashes(t *testing.T, v command.Format, path string) {
	tab := newTable()
	hashes := []string{fmt.Sprintf("%016x", tab.Hash())}
	s := script{randomScript(42, 3000)}
	for n := 0; len(s.rest) > 0; n++ {
		e := s.entry(tab.Now())
		e.Format, e.Bounds.Bytes = v, 4000
		for i := range e.Commands {
			aim(tab, &e.Commands[i])
		}
		tab.apply(e)
		if n%20 == 0 {
			hashes = append(hashes, fmt.Sprintf("%016x", tab.Hash()))
		}
	}
	got := strings.Join(hashes, "\n") + "\n"
	if *rewriteGolden {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil || got != string(want) {
		t.Fatalf("%v: the hashes are\n%s\nnot\n%s", err, got, want)
	}
}

// Every replicated field counts in the hash, no derived one does.
func TestHashSeesEveryField(t *testing.T) {
	l := lockRecord{"L", lockState{owner: "A", request: "r", version: 1, end: 2, since: 3, modified: 4}}
	w := waiter{lock: "L", client: "A", request: "r", number: 1, claim: 2, version: 3, ttl: 4, timeout: 5, joined: 6, priority: 7}
	m := command.Metadata{{Key: "k", Value: "v"}}
	hashes := map[uint64]string{l.hash(): "lock"}
	see := func(name string, h uint64) {
		if was, ok := hashes[h]; ok {
			t.Errorf("%s hashes like %s", name, was)
		}
		hashes[h] = name
	}
	for name, change := range map[string]func(l *lockRecord){
		"id": func(l *lockRecord) { l.id = "M" }, "owner": func(l *lockRecord) { l.owner = "B" },
		"request": func(l *lockRecord) { l.request = "s" }, "version": func(l *lockRecord) { l.version++ },
		"end": func(l *lockRecord) { l.end++ }, "since": func(l *lockRecord) { l.since++ },
		"modified": func(l *lockRecord) { l.modified++ }, "metadata": func(l *lockRecord) { l.options = &acquireOptions{metadata: m} },
		"share":    func(l *lockRecord) { l.options = newAcquireOptions(nil, command.Share{Weight: 1, Limit: 3}, 0) },
		"weight":   func(l *lockRecord) { l.options = newAcquireOptions(nil, command.Share{Weight: 2, Limit: 3}, 0) },
		"limit":    func(l *lockRecord) { l.options = newAcquireOptions(nil, command.Share{Weight: 1, Limit: 2}, 0) },
		"one call": func(l *lockRecord) { l.flags = lockOneCall },
		"flags":    func(l *lockRecord) { l.flags = lockRetried }, "moved": func(l *lockRecord) { l.owner, l.request = "Ar", "" },
	} {
		c := l
		change(&c)
		see("lock with another "+name, c.hash())
	}
	see("waiter", w.hash())
	for name, change := range map[string]func(w *waiter){
		"lock": func(w *waiter) { w.lock = "M" }, "client": func(w *waiter) { w.client = "B" },
		"request": func(w *waiter) { w.request = "s" }, "number": func(w *waiter) { w.number++ },
		"claim": func(w *waiter) { w.claim++ }, "version": func(w *waiter) { w.version++ }, "ttl": func(w *waiter) { w.ttl++ },
		"timeout": func(w *waiter) { w.timeout++ }, "detached": func(w *waiter) { w.detach(9) }, "detached later": func(w *waiter) { w.detach(10) },
		"joined": func(w *waiter) { w.joined++ }, "priority": func(w *waiter) { w.priority = -w.priority },
		"metadata": func(w *waiter) { w.options = &acquireOptions{metadata: m} },
		"share":    func(w *waiter) { w.options = newAcquireOptions(nil, command.Share{Weight: 1, Limit: 3}, 0) },
		"enqueued": func(w *waiter) { w.flags = waiterEnqueued },
	} {
		c := w
		change(&c)
		see("waiter with another "+name, c.hash())
	}
	c, d := l, w
	c.timerAt, c.waiters, d.timerAt, d.timerKind = 9, 9, 9, endDetach
	if c.hash() != l.hash() || d.hash() != w.hash() {
		t.Error("what is derived counts in the hash")
	}
}

// The outcome's slices are the table's; what is in them stays valid.
func TestOutcomeIsReused(t *testing.T) {
	tab := queueUp(t, 3)
	release := func(owner string, version int64) fsm.Outcome {
		return tab.apply(&command.Entry{Stamp: 5, Commands: []command.Command{{Kind: command.Release, Lock: "L", Client: owner, Version: version}}})
	}
	first := release("A", 1)
	kept := first.Events[0]
	release("B", 2)
	if kept.Lock.Version != 2 || kept.ID.Request != "0" {
		t.Errorf("%+v", kept)
	}
	if n := testing.AllocsPerRun(100, func() { release("nobody", 1) }); n > 0 {
		t.Errorf("%v allocations for a refusal", n)
	}
}

// restore makes a table of a view, as a member does of the items of a snapshot. It
// behaves as the one that the view is of, in every answer.
func restore(v *tableView) *table {
	t := newTable()
	t.now, t.lastToken, t.lastSeq, t.freeCount = v.now, v.lastToken, v.lastSeq, v.freeCount
	v.locks.from("", func(l *lockRecord) bool {
		t.loadLock(*l)
		v.shares.of(l.id, func(g lockRecord) bool {
			t.loadShare(g)
			return true
		})
		return true
	})
	v.queue.Ascend(func(w waiter) bool {
		t.loadWaiter(w)
		return true
	})
	v.finished.Ascend(func(r finishedRequest) bool {
		t.finished.add(r)
		return true
	})
	t.finishLoad()
	return t
}

func (t *table) waiters(id string) []fsm.Waiter { return t.queue.tree.views(id) }

// A refusal without an entry is for a lock that another holds at that time, and
// for a call of which nothing else may come.
func TestRefusesOnlyWhatIsHeld(t *testing.T) {
	tb := newTable()
	open := command.Bounds{LockWaiters: 9, Locks: 9, Waiters: 9}
	tb.apply(&command.Entry{Stamp: 1, Bounds: open, Commands: []command.Command{
		{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1, TTL: 10},
		{Kind: command.Withdraw, Lock: "a", Client: "you", Request: "gone"},
	}})
	you := command.Command{Kind: command.Acquire, Lock: "a", Client: "you", Request: "r", Attempt: 1}
	with := func(change func(c *command.Command)) command.Command {
		c := you
		change(&c)
		return c
	}
	for _, tt := range []struct {
		name string
		c    command.Command
		at   command.Time
		want bool
	}{
		{"before the end", you, 10, true},
		{"at the end, which no entry has brought about yet", you, 11, false},
		{"of a lock that nobody has", with(func(c *command.Command) { c.Lock = "b" }), 10, false},
		{"the holder's own", with(func(c *command.Command) { c.Client, c.Request = "me", "" }), 10, false},
		{"one that waits", with(func(c *command.Command) { c.Wait = true }), 10, false},
		{"a repeat", with(func(c *command.Command) { c.Attempt = 2 }), 10, false},
		{"one that was withdrawn", with(func(c *command.Command) { c.Request = "gone" }), 10, false},
		{"a renewal", with(func(c *command.Command) { c.Kind = command.Renew }), 10, false},
	} {
		if _, refused := tb.Refuses(&tt.c, tt.at); refused != tt.want {
			t.Errorf("%s: refused: %t", tt.name, refused)
		}
	}
}

func FuzzDecodeEntry(f *testing.F) {
	for _, raw := range codectest.ReadGolden(f, "internal/model/command/testdata/entries.hex") {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		e, err := command.DecodeEntry(raw)
		if err != nil {
			codectest.RequireKnownError(t, err)
			return
		}
		if again := command.AppendEntry(nil, &e); !bytes.Equal(again, raw) {
			t.Fatalf("%x is written as %x", raw, again)
		}
		// Whatever can stand in the log can be applied, twice.
		tab := newTable()
		tab.apply(&e)
		tab.apply(&e)
		if err := check(tab); err != nil {
			t.Fatal(err)
		}
	})
}

// benchIDs returns n lock ids of 25 bytes, in no order: what a service that
// locks orders or tenants by a random id has.
func benchIDs(n int) []string {
	rng := rand.New(rand.NewPCG(1, 2))
	ids := make([]string, n)
	for i := range ids {
		ids[i] = fmt.Sprintf("bench/%016x%03d", rng.Uint64(), i%1000)
	}
	return ids
}

// fillTable takes each lock once, with an owner and a request of 16 bytes.
func fillTable(tb testing.TB, t *table, ids []string, ttl command.Span) {
	tb.Helper()
	e := command.Entry{Stamp: t.Now() + 1, Wall: 1_700_000_000_000_000, Bounds: command.Bounds{Locks: 1 << 40}}
	for i, id := range ids {
		e.Commands = append(e.Commands, command.Command{
			Kind: command.Acquire, Attempt: 1, Lock: id,
			Client: fmt.Sprintf("client-%09d", i), Request: fmt.Sprintf("request-%08d", i),
			TTL: ttl, Arrival: e.Stamp,
		})
		if len(e.Commands) == 1024 || i == len(ids)-1 {
			t.apply(&e)
			e.Stamp += 1000
			e.Commands = nil // like decoded entries: nothing is shared
		}
	}
}

// BenchmarkAcquireRelease is the hot path: one pair per iteration, 512 pairs an
// entry, on the given number of names.
func BenchmarkAcquireRelease(b *testing.B) {
	for _, c := range []struct{ names, held int }{{1_000, 0}, {1_000, 1_000_000}, {1_000_000, 0}} {
		b.Run(fmt.Sprintf("names=%d/held=%d", c.names, c.held), func(b *testing.B) {
			ids := benchIDs(c.names + c.held)
			t := newTable()
			fillTable(b, t, ids[c.names:], 1<<60)
			benchPairs(b, t, ids[:c.names])
		})
	}
}

func benchPairs(b *testing.B, t *table, ids []string) {
	const batch = 512
	take := command.Entry{Bounds: command.Bounds{Locks: 1 << 40}, Commands: make([]command.Command, batch)}
	back := command.Entry{Commands: make([]command.Command, batch)}
	b.ReportAllocs()
	runtime.GC()
	b.ResetTimer()
	next := 0
	for n := 0; n < b.N; n += batch {
		stamp := t.Now() + 1_000_000
		take.Stamp, back.Stamp = stamp, stamp+500_000
		for i := range batch {
			id := ids[(next+i)%len(ids)]
			take.Commands[i] = command.Command{
				Kind: command.Acquire, Attempt: 1, Lock: id, Arrival: stamp,
				Client: "client-of-bench1", Request: "request-of-bench", TTL: 30_000_000_000,
			}
		}
		out := t.apply(&take)
		for i := range batch {
			c := &take.Commands[i]
			back.Commands[i] = command.Command{
				Kind: command.Release, Lock: c.Lock, Client: c.Client, Arrival: stamp,
				Version: out.Results[i].Lock.Version,
			}
		}
		t.apply(&back)
		next += batch
	}
}

// BenchmarkHeldMemory reports the bytes that one held lock takes, at a million,
// with everything that stands for it.
func BenchmarkHeldMemory(b *testing.B) {
	const n = 1_000_000
	for range b.N {
		before := heapBytes()
		t := newTable()
		func() { fillTable(b, t, benchIDs(n), 1<<60) }()
		b.ReportMetric(float64(heapBytes()-before)/n, "B/lock")
		r := restore(t.clone())
		t = nil
		b.ReportMetric(float64(heapBytes()-before)/n, "restored-B/lock")
		runtime.KeepAlive(r)
	}
}

func heapBytes() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// BenchmarkSweep brings about 10 000 ends that are due at once: ten entries.
func BenchmarkSweep(b *testing.B) {
	ids := benchIDs(10_000)
	b.ReportAllocs()
	for range b.N {
		b.StopTimer()
		t := newTable()
		fillTable(b, t, ids, 1_000_000_000)
		b.StartTimer()
		for more := true; more; {
			more = t.apply(&command.Entry{Stamp: 100_000_000_000}).More
		}
	}
}
