package raftlock

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/btree"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

// queueUp lets n clients wait for L, which A holds.
func queueUp(tb testing.TB, n int) *table {
	tb.Helper()
	tab := newTable()
	e := &command.Entry{Stamp: 1, Bounds: command.Bounds{LockWaiters: 1 << 20, Locks: 1 << 20, Waiters: 1 << 20}}
	e.Commands = append(e.Commands, command.Command{Kind: command.Acquire, Lock: "L", Client: "A", TTL: 1 << 60})
	for i := range n {
		e.Commands = append(e.Commands, command.Command{
			Kind: command.Acquire, Lock: "L", Client: "B", Request: fmt.Sprint(i), Wait: true, TTL: 1 << 60, Timeout: 1 << 60,
		})
	}
	out := tab.apply(e)
	for i, r := range out.Results[1:] {
		if !r.Queued || int(r.Position) != i {
			tb.Fatalf("waiter %d: %+v", i, r)
		}
	}
	return tab
}

// etcd's in-process client locks up when some hundred waits are cancelled at
// once. Here it is ten thousand, each found by its identity.
func TestTenThousandWithdrawals(t *testing.T) {
	const n = 10_000
	tab := queueUp(t, n)
	e := &command.Entry{Stamp: 2}
	for i := range n {
		e.Commands = append(e.Commands, command.Command{Kind: command.Withdraw, Lock: "L", Client: "B", Request: fmt.Sprint(i * 7919 % n)})
	}
	out := tab.apply(e)
	if len(out.Events) != n || tab.WaiterCount() != 0 || tab.ContestedCount() != 0 || tab.finished.len() != n {
		t.Fatalf("%d events, %d wait, %d remembered", len(out.Events), tab.WaiterCount(), tab.finished.len())
	}
	requireSound(t, tab, "after the withdrawals")
}

// The lock goes through ten thousand hands in the order of arrival.
func TestHandOverInOrder(t *testing.T) {
	const n = 10_000
	tab := queueUp(t, n)
	owner, version := "A", int64(1)
	for i := range n {
		out := tab.apply(&command.Entry{Stamp: 2, Commands: []command.Command{{Kind: command.Release, Lock: "L", Client: owner, Version: version}}})
		r := out.Results[0]
		if r.Code != pb.ErrorCode_OK || !r.Promoted || r.Lock.Request != fmt.Sprint(i) || r.Lock.Version != version+1 {
			t.Fatalf("hand-over %d: %+v", i, r)
		}
		if len(out.Events) != 1 || out.Events[0].Lock.Version != r.Lock.Version {
			t.Fatalf("hand-over %d: %+v", i, out.Events)
		}
		owner, version = r.Lock.Owner, r.Lock.Version
	}
	requireSound(t, tab, "at the end")
}

// A clone does not see what happens to the queues afterwards.
func TestQueueCloneStandsStill(t *testing.T) {
	const n = 500
	tab := queueUp(t, n)
	view := tab.clone()
	before := printState(restore(view))
	e := &command.Entry{Stamp: 3, First: true, Bounds: command.Bounds{LockWaiters: 1000, Waiters: 1000}}
	for i := range n / 2 {
		e.Commands = append(e.Commands,
			command.Command{Kind: command.Acquire, Lock: "L", Client: "B", Request: fmt.Sprint(i), Wait: true, Attempt: 2},
			command.Command{Kind: command.Withdraw, Lock: "L", Client: "B", Request: fmt.Sprint(n/2 + i)})
	}
	e.Commands = append(e.Commands, command.Command{Kind: command.Release, Lock: "L", Client: "A", Version: 1})
	tab.apply(e)
	if after := printState(restore(view)); after != before {
		t.Fatalf("the clone changed:\n%s\n%s", before, after)
	}
	if len(view.queue.views("L")) != n || tab.WaiterCount() != n/2-1 {
		t.Fatalf("clone %d, table %d", len(view.queue.views("L")), tab.WaiterCount())
	}
}

// Positions in long queues come from a derived line; they are those of a count.
func TestPositionsInLongQueues(t *testing.T) {
	rng := rand.New(rand.NewPCG(12, 13))
	q, length, number := newWaitQueue(), 0, uint64(0)
	for step := range 2000 {
		grow := step < 1000 == (rng.IntN(4) > 0)
		if grow || length == 0 {
			number++
			q.put(&waiter{lock: "L", client: fmt.Sprint(number), number: number, priority: int32(rng.IntN(3))})
			length++
		} else if w, ok := q.find("L", command.Caller{Client: fmt.Sprint(1 + rng.Uint64N(number))}); ok {
			if rng.IntN(4) == 0 {
				w, _ = q.first("L")
			}
			q.remove(&w)
			length--
		}
		if step%100 != 0 {
			continue
		}
		n := 0
		q.tree.of("L", func(w waiter) bool {
			if got, last := q.position(&w, length), q.isLast(&w); got != n || last != (n == length-1) {
				t.Fatalf("step %d: waiter %d is at %d of %d, not %d; last: %v", step, w.number, n, length, got, last)
			}
			n++
			return true
		})
	}
	for q.len() > 0 {
		w, _ := q.first("L")
		q.remove(&w)
	}
	if len(q.positions) != 0 || len(q.index) != 0 || q.sum != 0 {
		t.Fatalf("left: %d lines, %d in the index", len(q.positions), len(q.index))
	}
}

// Ids are ranges of one tree: a lock's queue must not run into its neighbour's.
func TestQueuesDoNotMix(t *testing.T) {
	q := newWaitQueue()
	for i, lock := range []string{"a", "a\x00", "aa", "b", ""} {
		q.put(&waiter{lock: lock, client: "C", number: uint64(i + 1), priority: int32(i - 2)})
	}
	for i, lock := range []string{"a", "a\x00", "aa", "b", ""} {
		w, ok := q.first(lock)
		if !ok || w.number != uint64(i+1) || q.position(&w, 1) != 0 || !q.isLast(&w) {
			t.Errorf("first of %q is %d", lock, w.number)
		}
	}
	if _, ok := q.first("ab"); ok {
		t.Error("found a waiter of a lock that has none")
	}
}

func BenchmarkWithdrawals(b *testing.B) {
	const n = 10_000
	for range b.N {
		b.StopTimer()
		tab := queueUp(b, n)
		b.StartTimer()
		for i := range n {
			tab.apply(&command.Entry{Stamp: 2, Commands: []command.Command{{Kind: command.Withdraw, Lock: "L", Client: "B", Request: fmt.Sprint(i)}}})
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/withdrawal")
}

// BenchmarkClaims has all of a long queue claimed, as after a failover.
func BenchmarkClaims(b *testing.B) {
	const n = 10_000
	for range b.N {
		b.StopTimer()
		tab := queueUp(b, n)
		b.StartTimer()
		for i := range n {
			tab.apply(&command.Entry{Stamp: 2, Commands: []command.Command{{
				Kind: command.Acquire, Lock: "L", Client: "B", Request: fmt.Sprint(i), Wait: true,
			}}})
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/claim")
}

// Thousands of joins may be applied in one turn of the loop. If each walked the queue, the
// member would answer no renewal for seconds.
func TestJoinAheadOfALongQueueDoesNotWalkIt(t *testing.T) {
	tab, steps := newTable(), 0
	tab.queue.tree = waiterTree{btree.NewG(32, func(a, b waiter) bool { steps++; return waiterLess(a, b) })}
	e := roomyEntry(0, append([]command.Command{takeFor("a", "W", twinSecond, 0)}, readersOf("a", 2000, twinSecond)...)...)
	tab.apply(&e)
	e, steps = roomyEntry(0, readersOf("a", 100, 2*twinSecond)...), 0
	for i := range e.Commands {
		e.Commands[i].Priority = 1
	}
	for i, r := range tab.apply(&e).Results {
		if !r.Queued || int(r.Position) != i {
			t.Fatalf("join %d: queued %v, at %d", i, r.Queued, r.Position)
		}
	}
	if steps > 200*len(e.Commands) {
		t.Errorf("%d joins took %d steps", len(e.Commands), steps)
	}
}

// Limits.Bytes and the quotas count only the waiters that still wait.
func TestQueueThatHasShrunkKeepsNoLongLine(t *testing.T) {
	const n, left = 10_000, longQueue
	for name, leaver := range map[string]func(int) int{
		"the first leave": func(i int) int { return i },
		"the last leave":  func(i int) int { return n - 1 - i },
	} {
		q := &queueUp(t, n).queue
		q.positionsOf("L", n)
		for i := range n - left {
			w, _ := q.find("L", command.Caller{Client: "B", Request: fmt.Sprint(leaver(i))})
			q.remove(&w)
		}
		if len(q.positions) != 0 {
			t.Errorf("%s: %d waiters keep the line of %d", name, left, n)
		}
	}
}

// A waiter that joins or leaves moves the places of one part. With a million places in one
// array, an entry of such calls took seconds.
func TestLineOfAHugeQueueHasSmallParts(t *testing.T) {
	const n, mostMoved = 8000, 2048
	q, random := newWaitQueue(), rand.New(rand.NewPCG(1, 2))
	var order []queuePlace
	waiterAt := func(p queuePlace) *waiter {
		return &waiter{lock: "L", client: fmt.Sprint(p.number), number: p.number, priority: p.priority}
	}
	for step := range 4 * n {
		p := queuePlace{uint64(step + 1), random.Int32N(3)}
		i, _ := slices.BinarySearchFunc(order, p, comparePlaces)
		order = slices.Insert(order, i, p)
		if q.put(waiterAt(p)); len(order) > n {
			i = random.IntN(2) * random.IntN(n) // the first, or any
			q.remove(waiterAt(order[i]))
			order = slices.Delete(order, i, i+1)
		}
		i = random.IntN(len(order))
		if got := q.position(waiterAt(order[i]), len(order)); got != i {
			t.Fatalf("step %d: the position is %d, want %d", step, got, i)
		}
		if l := q.positions["L"]; l != nil && slices.ContainsFunc(l.parts, func(part []queuePlace) bool { return len(part) > mostMoved }) {
			t.Fatalf("step %d: a part has more than %d places", step, mostMoved)
		}
	}
}
