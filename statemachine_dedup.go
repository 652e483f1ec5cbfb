package raftlock

import (
	"github.com/google/btree"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

// request is a call that has been answered for good: a late attempt of it must
// not take the lock for nobody.
type request struct {
	end  command.Time
	lock string
	id   command.Caller
	told denial // what a late attempt is told; zero is NOT_WAITING
}

// denial is why a call did not get the lock.
type denial struct {
	code  pb.ErrorCode
	limit int64 // the bound that was reached, if it was one
}

func (r *request) hash() uint64 {
	h := codec.HashString(codec.HashSeed+3, r.lock)
	h = codec.HashString(h, r.id.Client)
	h = codec.HashString(h, r.id.Request)
	if r.told != (denial{}) {
		h = codec.HashWord(codec.HashWord(h, uint64(r.told.code)), uint64(r.told.limit))
	}
	return codec.HashEnd(codec.HashWord(h, uint64(r.end)))
}

// requestLess orders requests as they are forgotten.
func requestLess(a, b request) bool {
	if a.end != b.end {
		return a.end < b.end
	}
	if a.lock != b.lock {
		return a.lock < b.lock
	}
	if a.id.Client != b.id.Client {
		return a.id.Client < b.id.Client
	}
	return a.id.Request < b.id.Request
}

// requestTree holds the remembered requests, the next to be forgotten first.
type requestTree struct{ *btree.BTreeG[request] }

func newRequestTree() requestTree { return requestTree{btree.NewG(32, requestLess)} }

func (t requestTree) clone() requestTree { return requestTree{t.Clone()} }

// requestMemory is the requests that the table remembers.
type requestMemory struct {
	tree requestTree
	sum  uint64
	// index is derived. Every Acquire with a request id asks it.
	index map[callerKey]command.Time
}

func newRequestMemory() requestMemory {
	return requestMemory{tree: newRequestTree(), index: map[callerKey]command.Time{}}
}

func (m *requestMemory) len() int { return len(m.index) }

// find returns what a late attempt of a call is told, if the call is remembered.
func (m *requestMemory) find(lock string, id command.Caller) (told denial, ok bool) {
	if len(m.index) == 0 {
		return denial{}, false
	}
	end, ok := m.index[callerKey{lock, id}]
	if !ok {
		return denial{}, false
	}
	r, ok := m.tree.Get(request{end: end, lock: lock, id: id})
	return r.told, ok
}

// add remembers a request in the place of what was known of it, and forgets the
// one whose end comes first if there are too many.
func (m *requestMemory) add(r request) {
	if old, ok := m.index[callerKey{r.lock, r.id}]; ok {
		m.remove(request{end: old, lock: r.lock, id: r.id})
	}
	m.tree.ReplaceOrInsert(r)
	m.index[callerKey{r.lock, r.id}] = r.end
	m.sum += r.hash()
	for m.len() > maxRemembered {
		first, _ := m.tree.Min()
		m.remove(first)
	}
}

// remove drops a request, of which it needs the key.
func (m *requestMemory) remove(key request) {
	if old, had := m.tree.Delete(key); had {
		m.sum -= old.hash()
		delete(m.index, callerKey{key.lock, key.id})
	}
}

// forget drops what ends at or before limit.
func (m *requestMemory) forget(limit command.Time) {
	for {
		first, ok := m.tree.Min()
		if !ok || first.end > limit {
			return
		}
		m.remove(first)
	}
}

// repeated reports whether a command is known to be a later attempt of its
// call: an earlier one may still be on its way, and must not take the lock
// after the call has been answered.
func repeated(c *command.Command) bool { return c.Attempt > 1 && c.Request != "" }

// refuse answers with a refusal that ends the call: a late attempt of it must
// not come through afterwards.
func (t *table) refuse(l *openLock, c *command.Command, r *command.Result, why denial) {
	r.Code, r.Limit = why.code, why.limit
	if repeated(c) {
		t.remember(l.id, c.Caller(), why)
	}
}

// remember sees to it that a late attempt of a call does not come through. told
// is the refusal that the call got, if it got one.
func (t *table) remember(lock string, id command.Caller, told denial) {
	if !t.follows(tellsAgain) {
		told = denial{}
	}
	t.memory.add(request{end: t.at.Plus(rememberedFor), lock: lock, id: id, told: told})
}
