package raftlock

import (
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// Survey implements fsm.View.
func (v *tableView) Survey(now command.Time, isRecord func(lock, owner string, m command.Metadata) bool) (s fsm.Survey) {
	note := func(g *lockRecord) bool {
		switch left := command.Span(g.end - now); {
		case !g.held() || left <= 0:
		case g.id == fsm.PauseLock:
			s.Pause = left
		case !g.shared() && isRecord(g.id, g.owner, g.terms.pairs()):
			s.Records = append(s.Records, fsm.Record{Lock: g.id, Owner: g.owner, Token: g.version, Left: left, Metadata: g.terms.pairs()})
		default:
			s.NoteGrant(g.id, g.owner, left)
		}
		return true
	}
	v.locks.from("", note)
	v.shares.Ascend(func(g lockRecord) bool { return note(&g) })
	v.queue.Ascend(func(w waiter) bool {
		s.NoteWaiter(w.lock, w.ttl)
		return true
	})
	return s
}
