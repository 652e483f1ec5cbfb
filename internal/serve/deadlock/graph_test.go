package deadlock_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/serve/deadlock"
)

// world is a real lock table, and the waits that its clients would report.
type world struct {
	table fsm.Machine
	locks []string
	waits []deadlock.Wait
	calls int
}

func (w *world) apply(c command.Command) command.Result {
	const many = 1 << 40
	return w.table.ApplyEach(&command.Entry{
		Format: command.NewestFormat, Bounds: command.Bounds{LockWaiters: many, Locks: many, Waiters: many, Bytes: many}, Commands: []command.Command{c},
	}, nil).Results[0]
}

// acquire asks for a lock inside some holds. It reports the wait even if there is none, as an outdated report would.
func (w *world) acquire(lock string, share command.Share, priority int32, inside ...command.Lock) (_ command.Lock, granted bool) {
	w.calls++
	id, hour := command.Caller{Client: fmt.Sprint("client-", w.calls%7), Request: fmt.Sprint(w.calls)}, command.Span(time.Hour)
	res := w.apply(command.Command{
		Kind: command.Acquire, Lock: lock, Client: id.Client, Request: id.Request, Wait: true, TTL: hour, Timeout: hour, Share: share, Priority: priority,
	})
	for _, outer := range inside {
		w.waits = append(w.waits, deadlock.Wait{Lock: lock, Waiter: id, Holder: outer.Owner, Token: outer.Version})
	}
	return res.Lock, !res.Queued
}

func randomWorld(r *rand.Rand) *world {
	w := &world{table: raftlock.NewStateMachine()}
	for i := range 2 + r.IntN(8) {
		w.locks = append(w.locks, fmt.Sprint("lock-", i))
	}
	workers := make([][]command.Lock, 2+r.IntN(14))
	for range 4 + r.IntN(26) {
		held, lock, share := &workers[r.IntN(len(workers))], r.IntN(len(w.locks)), command.Share{}
		if lock%2 == 1 && r.IntN(6) > 0 {
			share = command.Share{Weight: 1 + r.Int32N(2), Limit: 3 + r.Int32N(3)}
		}
		if grant, granted := w.acquire(w.locks[lock], share, r.Int32N(5)/4, *held...); granted {
			*held = append(*held, grant)
		}
	}
	for i := range w.waits {
		if r.IntN(20) == 0 {
			w.waits[i].Holder = "of another cluster"
		}
	}
	return w
}

type link struct {
	lock     string
	token    int64
	waitsFor string
}

// playOut lets every holder finish that can. It returns the true wait-for graph of those that never will.
func (w *world) playOut() (stuck []link) {
	view := w.table.View()
	for _, lock := range w.locks {
		for _, h := range view.Holders(lock) {
			before := len(stuck)
			for _, wait := range w.waits {
				queued := slices.ContainsFunc(view.Waiters(wait.Lock), func(q fsm.Waiter) bool { return q.Request == wait.Waiter.Request })
				if queued && wait.Token == h.Version && wait.Holder == h.Client {
					stuck = append(stuck, link{lock, h.Version, wait.Lock})
				}
			}
			if len(stuck) == before {
				w.apply(command.Command{Kind: command.Release, Lock: lock, Client: h.Client, Version: h.Version})
				return w.playOut()
			}
		}
	}
	return stuck
}

func reaches(graph []link, from, to string) bool {
	seen := map[string]bool{from: true}
	for range graph {
		for _, l := range graph {
			seen[l.waitsFor] = seen[l.waitsFor] || seen[l.lock]
		}
	}
	return seen[to]
}

func TestCyclesAreThoseOfTheTrueWaitForGraph(t *testing.T) {
	worlds := map[int]int{} // by their number of deadlocks
	for seed := range uint64(1000) {
		w := randomWorld(rand.New(rand.NewPCG(seed, 0)))
		found := deadlock.Find(w.table.View(), w.waits)
		worlds[len(found)]++
		var got, want []string // each link, with the first lock of its cycle
		for _, d := range found {
			first := d.Links[0].LockId
			for _, l := range d.Links {
				first = min(first, l.LockId)
			}
			for _, l := range d.Links {
				got = append(got, fmt.Sprint(first, link{l.LockId, l.Token, l.WaitsFor}))
			}
		}
		graph := w.playOut()
		for _, l := range graph {
			if reaches(graph, l.waitsFor, l.lock) {
				first := slices.IndexFunc(w.locks, func(other string) bool { return reaches(graph, l.lock, other) && reaches(graph, other, l.lock) })
				want = append(want, fmt.Sprint(w.locks[first], l))
			}
		}
		slices.Sort(got)
		slices.Sort(want)
		if want = slices.Compact(want); !slices.Equal(got, want) {
			t.Fatalf("seed %d: found %v, want %v", seed, got, want)
		}
	}
	if min(worlds[0], worlds[1], worlds[2]) < 30 {
		t.Errorf("the worlds are too much alike: %v", worlds)
	}
}

func TestPermitThatAnOutsiderCanFreeIsNoDeadlock(t *testing.T) {
	w, permit := &world{table: raftlock.NewStateMachine()}, command.Share{Weight: 1, Limit: 2}
	first, _ := w.acquire("pool", permit, 0)
	second, _ := w.acquire("pool", permit, 0)
	ledger, _ := w.acquire("ledger", command.Share{}, 0)
	w.acquire("pool", permit, 0, ledger)
	w.acquire("ledger", command.Share{}, 0, first)
	if found := deadlock.Find(w.table.View(), w.waits); len(found) != 0 {
		t.Errorf("found %v, although the second permit will be released", found)
	}
	w.acquire("ledger", command.Share{}, 0, second)
	if found := deadlock.Find(w.table.View(), w.waits); len(found) != 1 || len(found[0].Links) != 3 {
		t.Errorf("found %v, want one deadlock of three holders", found)
	}
}

// BenchmarkFind compares 2500 nested waiters, about the most that a leader keeps, with 250.
func BenchmarkFind(b *testing.B) {
	for shape, next := range map[string]func(i, n int) int{
		"ring":  func(i, n int) int { return (i + 1) % n },
		"queue": func(int, int) int { return 0 },
	} {
		b.Run(shape, func(b *testing.B) {
			small, large := finder(250, next), finder(2500, next)
			var few, many time.Duration
			for b.Loop() {
				for range 10 {
					few += small() / 10
				}
				many += large()
			}
			b.ReportMetric(float64(many)/float64(few), "cost-of-10x")
			b.ReportMetric(many.Seconds()*1000/float64(b.N), "ms/search")
		})
	}
}

func finder(n int, next func(i, n int) int) func() time.Duration {
	w, held := &world{table: raftlock.NewStateMachine()}, make([]command.Lock, n)
	for i := range held {
		held[i], _ = w.acquire(fmt.Sprint("lock-", i), command.Share{}, 0)
	}
	for i := range held {
		w.acquire(held[next(i, n)].ID, command.Share{}, 0, held[i])
	}
	return func() time.Duration {
		begun := time.Now()
		deadlock.Find(w.table.View(), w.waits)
		return time.Since(begun)
	}
}
