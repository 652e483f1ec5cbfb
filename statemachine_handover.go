package raftlock

import (
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// This file passes the grants of a cluster that has stopped gracefully to the first lock table (statemachine.go) of the next one.

// Grants implements fsm.View.
func (v *tableView) Grants(isRecord func(lock, owner string, m command.Metadata) bool, limit int) (_ fsm.Machine, complete bool) {
	held := newTable()
	held.now, held.lastToken = v.now, v.lastToken
	complete = true
	v.locks.from("", func(l *lockRecord) bool {
		isLease := l.held() && l.id != fsm.PauseLock && (l.shared() || !isRecord(l.id, l.owner, l.options.pairs()))
		if isLease {
			held.loadGrants(l, v.shares, func(end command.Time) command.Time { return end })
		}
		complete = held.held+held.shares.len() <= limit
		return complete
	})
	held.finishLoad()
	return held, complete
}

// WithGrants implements fsm.Machine.
func (t *table) WithGrants(of fsm.Machine, elapsed command.Span) fsm.Machine {
	from, next := of.(*table), newTable()
	next.now, next.lastToken, next.lastSeq, next.freeCount = max(t.now, 1), max(t.lastToken, from.lastToken), t.lastSeq, t.freeCount
	t.locks.from("", func(l *lockRecord) bool {
		if _, isReplaced := from.locks.get(l.id); !isReplaced {
			next.loadGrants(l, t.shares.tree, func(end command.Time) command.Time { return end })
		}
		return true
	})
	from.locks.from("", func(l *lockRecord) bool {
		next.loadGrants(l, from.shares.tree, func(end command.Time) command.Time {
			return next.now.Plus(max(command.Span(end-from.now)-elapsed, 0)) // the first entry expires one that is over; no end is 0
		})
		return true
	})
	t.finished.tree.Ascend(func(r finishedRequest) bool {
		next.finished.add(r)
		return true
	})
	next.finishLoad()
	return next
}

// loadGrants copies a lock with all its shares into a table that is being loaded. move gives each grant its end there.
func (t *table) loadGrants(l *lockRecord, shares shareTree, move func(end command.Time) command.Time) {
	first := *l
	first.end = move(first.end)
	t.loadLock(first)
	shares.of(l.id, func(g lockRecord) bool {
		g.end = move(g.end)
		t.loadShare(g)
		return true
	})
}
