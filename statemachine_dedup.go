package raftlock

import (
	"github.com/google/btree"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

// This file deduplicates retries for the lock table (statemachine.go). An attempt of an Acquire can arrive after its
// call has finished. If it took the lock then, nobody would release it. So the table keeps finished requests for a
// minute, if they were retried or withdrawn.

// finishedRequest is an Acquire whose call has ended. It is dropped at end.
type finishedRequest struct {
	end    command.Time
	lock   string
	id     command.Caller
	answer rejection // what a late attempt gets; the zero value means NOT_WAITING
}

// rejection says why a call did not get the lock.
type rejection struct {
	code  pb.ErrorCode
	limit int64 // the limit that was reached, if any
}

func (r *finishedRequest) hash() uint64 {
	h := codec.HashString(codec.HashSeed+3, r.lock)
	h = codec.HashString(h, r.id.Client)
	h = codec.HashString(h, r.id.Request)
	if r.answer != (rejection{}) {
		h = codec.HashWord(codec.HashWord(h, uint64(r.answer.code)), uint64(r.answer.limit))
	}
	return codec.HashEnd(codec.HashWord(h, uint64(r.end)))
}

// requestLess orders finished requests by the time at which they are dropped.
func requestLess(a, b finishedRequest) bool {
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

// requestTree holds the finished requests, in the order of requestLess.
type requestTree struct{ *btree.BTreeG[finishedRequest] }

func newRequestTree() requestTree { return requestTree{btree.NewG(32, requestLess)} }

func (t requestTree) clone() requestTree { return requestTree{t.Clone()} }

// finishedRequests is the tree of finished requests, with its index.
type finishedRequests struct {
	tree requestTree
	sum  uint64
	// index is derived. Each Acquire with a request ID looks itself up in it.
	index map[callerKey]command.Time
}

func newFinishedRequests() finishedRequests {
	return finishedRequests{tree: newRequestTree(), index: map[callerKey]command.Time{}}
}

func (m *finishedRequests) len() int { return len(m.index) }

// find returns the answer for a late attempt of a request, if that request has finished.
func (m *finishedRequests) find(lock string, id command.Caller) (answer rejection, ok bool) {
	if len(m.index) == 0 {
		return rejection{}, false
	}
	end, ok := m.index[callerKey{lock, id}]
	if !ok {
		return rejection{}, false
	}
	r, ok := m.tree.Get(finishedRequest{end: end, lock: lock, id: id})
	return r.answer, ok
}

// add stores a request, or replaces it. Beyond maxFinishedRequests, it drops the oldest.
func (m *finishedRequests) add(r finishedRequest) {
	if old, ok := m.index[callerKey{r.lock, r.id}]; ok {
		m.remove(finishedRequest{end: old, lock: r.lock, id: r.id})
	}
	m.tree.ReplaceOrInsert(r)
	m.index[callerKey{r.lock, r.id}] = r.end
	m.sum += r.hash()
	for m.len() > maxFinishedRequests {
		first, _ := m.tree.Min()
		m.remove(first)
	}
}

// remove drops the request with the same end, lock and caller as key.
func (m *finishedRequests) remove(key finishedRequest) {
	if old, had := m.tree.Delete(key); had {
		m.sum -= old.hash()
		delete(m.index, callerKey{key.lock, key.id})
	}
}

// forget drops the requests whose end is at or before limit.
func (m *finishedRequests) forget(limit command.Time) {
	for {
		first, ok := m.tree.Min()
		if !ok || first.end > limit {
			return
		}
		m.remove(first)
	}
}

// isRetry reports whether a command is a later attempt of its call. An earlier attempt may then still be on its way.
func isRetry(c *command.Command) bool { return c.Attempt > 1 && c.Request != "" }

// reject answers a command with a rejection. If the command is a retry, it records the request as finished.
func (t *table) reject(l *openLock, c *command.Command, r *command.Result, why rejection) {
	r.Code, r.Limit = why.code, why.limit
	if isRetry(c) {
		t.remember(l.id, c.Caller(), why)
	}
}

// remember records a request as finished. answer is its rejection, or zero if it has had none.
func (t *table) remember(lock string, id command.Caller, answer rejection) {
	if !t.hasRule(replaysRejections) {
		answer = rejection{}
	}
	t.finished.add(finishedRequest{end: t.now.Plus(dedupRetention), lock: lock, id: id, answer: answer})
}
