package raftlock

import (
	"fmt"

	"github.com/raftlock/raftlock/internal/fsm"
)

// The table with which a cluster begins again after it has lost the end of its log.

// Recovered implements fsm.Machine.
func (t *table) Recovered(floor int64) fsm.Machine {
	next := newTable()
	next.at, next.token, next.seq, next.freeings = t.at, max(t.token, floor), t.seq, t.freeings
	t.locks.from("", func(l *lockRecord) bool {
		if l.id != fsm.PauseLock {
			next.loadLock(recoveredGrant(*l))
			t.shares.tree.of(l.id, func(g lockRecord) bool {
				next.loadShare(recoveredGrant(g))
				return true
			})
		}
		return true
	})
	t.memory.tree.Ascend(func(r request) bool {
		next.memory.add(r)
		return true
	})
	next.finishLoad()
	return next
}

// recoveredGrant is a grant that its holder can renew and release, but not acquire again.
// The grant may have ended in the lost part of the log. An Acquire would then get a token
// that is smaller than one that was given since.
func recoveredGrant(g lockRecord) lockRecord {
	if g.held() {
		g.request, g.flags = fmt.Sprintf("recovered-%d", g.version), 0
	}
	return g
}
