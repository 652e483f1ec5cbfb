package deadlock

import (
	"cmp"
	"maps"
	"slices"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// Wait says that the work under a grant waits in a lock's queue.
type Wait struct {
	Lock   string
	Waiter command.Caller
	Holder string
	Token  int64
}

// Table is the part of an fsm.View that Find reads.
type Table interface {
	Holders(lock string) []fsm.Holder
	Waiters(lock string) []fsm.Waiter
}

// lock is a node of the graph.
type lock struct {
	id      string
	queue   []fsm.Waiter
	blocks  map[command.Caller][]*grant // has a key for each reported waiter that is not served yet
	blocked []*grant                    // its grants that wait, the smallest limit first
	weight  int64                       // of those that still wait

	index, low int // of Tarjan's algorithm; 0 until it is visited
	root       *lock
}

type grant struct {
	fsm.Holder
	of    *lock
	waits []Wait
	open  int // how many of its waits are not served yet
}

type graph struct {
	locks   map[string]*lock
	sorted  []*lock // by name, which is also the fastest order to read the table in
	stack   []*lock
	visited int
	found   []*pb.Deadlock
}

// Find returns the deadlocks, in an order that depends only on the graph. It ignores each wait whose
// waiter or grant is not in the table. It reads each lock that is waited for once.
func Find(table Table, waits []Wait) []*pb.Deadlock {
	g := newGraph(table, waits)
	for todo := slices.Clone(g.sorted); len(todo) > 0; {
		todo = append(todo[1:], todo[0].serve()...)
	}
	for _, l := range g.sorted {
		if l.index == 0 {
			g.visit(l)
		}
	}
	return g.found
}

func newGraph(table Table, waits []Wait) *graph {
	byLock := map[string]map[command.Caller][]Wait{}
	for _, w := range waits {
		if byLock[w.Lock] == nil {
			byLock[w.Lock] = map[command.Caller][]Wait{}
		}
		byLock[w.Lock][w.Waiter] = append(byLock[w.Lock][w.Waiter], w)
	}
	g, grants := &graph{locks: make(map[string]*lock, len(byLock))}, make(map[int64]*grant, len(byLock))
	for _, id := range slices.Sorted(maps.Keys(byLock)) {
		l := &lock{id: id, queue: table.Waiters(id), blocks: map[command.Caller][]*grant{}}
		g.locks[id], g.sorted = l, append(g.sorted, l)
		for _, h := range table.Holders(id) {
			grants[h.Version] = &grant{Holder: h, of: l}
		}
	}
	for _, l := range g.sorted {
		l.connect(byLock[l.id], grants)
	}
	for _, l := range g.sorted {
		slices.SortFunc(l.blocked, func(a, b *grant) int {
			return cmp.Or(cmp.Compare(a.Share.Limit, b.Share.Limit), cmp.Compare(a.Version, b.Version))
		})
	}
	return g
}

func callerOf(w *fsm.Waiter) command.Caller {
	return command.Caller{Client: w.Client, Request: w.Request}
}

// connect adds the edges that lead to a lock.
func (l *lock) connect(reported map[command.Caller][]Wait, grants map[int64]*grant) {
	for i := range l.queue {
		for _, w := range reported[callerOf(&l.queue[i])] {
			outer := grants[w.Token]
			if outer == nil || outer.Client != w.Holder {
				continue
			}
			if outer.open == 0 {
				outer.of.blocked = append(outer.of.blocked, outer)
				outer.of.weight += int64(outer.Share.Weight)
			}
			outer.open++
			outer.waits = append(outer.waits, w)
			l.blocks[w.Waiter] = append(l.blocks[w.Waiter], outer)
		}
	}
}

// serve takes waiters from the head of the queue while they fit. It returns the locks that this has freed.
func (l *lock) serve() (freed []*lock) {
	for ; len(l.queue) > 0 && l.fits(l.queue[0].Share); l.queue = l.queue[1:] {
		waiter := callerOf(&l.queue[0])
		for _, outer := range l.blocks[waiter] {
			outer.open--
			if outer.open == 0 {
				outer.of.weight -= int64(outer.Share.Weight)
				freed = append(freed, outer.of)
			}
		}
		delete(l.blocks, waiter)
	}
	return freed
}

// fits reports whether a request fits beside the grants that still wait.
func (l *lock) fits(want command.Share) bool {
	for len(l.blocked) > 0 && l.blocked[0].open == 0 {
		l.blocked = l.blocked[1:]
	}
	return len(l.blocked) == 0 || want.IsSet() && l.weight+int64(want.Weight) <= int64(min(want.Limit, l.blocked[0].Share.Limit))
}

// links returns the edges that leave a lock after the reduction.
func (g *graph) links(l *lock) (links []*pb.Deadlock_Link) {
	for _, outer := range l.blocked {
		var wanted []string
		for _, w := range outer.waits {
			if g.locks[w.Lock].blocks[w.Waiter] != nil {
				wanted = append(wanted, w.Lock)
			}
		}
		slices.Sort(wanted)
		for _, id := range slices.Compact(wanted) {
			links = append(links, &pb.Deadlock_Link{LockId: l.id, Holder: outer.Client, Token: outer.Version, WaitsFor: id})
		}
	}
	return links
}

// visit is Tarjan's algorithm for strongly connected components.
func (g *graph) visit(l *lock) {
	g.visited++
	l.index, l.low = g.visited, g.visited
	depth := len(g.stack)
	g.stack = append(g.stack, l)
	for _, link := range g.links(l) {
		next := g.locks[link.WaitsFor]
		if next.index == 0 {
			g.visit(next)
		}
		if next.root == nil {
			l.low = min(l.low, next.low)
		}
	}
	if l.low == l.index {
		g.collect(g.stack[depth:])
		g.stack = g.stack[:depth]
	}
}

// collect notes a component, unless it is a single lock that does not wait for itself.
func (g *graph) collect(component []*lock) {
	for _, l := range component {
		l.root = component[0]
	}
	var inside []*pb.Deadlock_Link
	for _, l := range component {
		for _, link := range g.links(l) {
			if g.locks[link.WaitsFor].root == l.root {
				inside = append(inside, link)
			}
		}
	}
	if len(inside) > 0 {
		g.found = append(g.found, &pb.Deadlock{Links: inside})
	}
}
