package monitor

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/serve/deadlock"
	"github.com/raftlock/raftlock/pb"
)

const (
	// deadlockAfter is how long a cycle must last. A shorter one usually ends by a timeout.
	deadlockAfter = 5 * time.Second
	// A history lists at most so much.
	maxDeadlocks, maxLinks = 10, 16
)

// Deadlocks is how many exist now. Only the leader knows of any.
func (m *Monitor) Deadlocks() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.deadlocks)
}

func (m *Monitor) findDeadlocks() {
	now := m.cfg.Life.Clock.Now()
	m.mu.Lock()
	waits, known := m.waits.olderThan(now, deadlockAfter), m.deadlocks
	m.mu.Unlock()
	var found []*pb.Deadlock
	if len(waits) > 0 {
		table, err := m.cfg.Loop.Look(m.cfg.Life.Ctx, func(r *replica.Replica) fsm.View { return r.Table().View() })
		if err != nil {
			return
		}
		found = deadlock.Find(table, waits)
	}
	for _, d := range fresh(found, known) {
		if m.Publish(&pb.Event{Kind: pb.Event_DEADLOCK, Deadlock: abridged(d)}) {
			m.logs.Warn(m.cfg.Life.Logger, now, "deadlock: holders wait for each other", "cycle", deadlock.Describe(abridged(d)), "advice", deadlock.Advice(d))
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.deadlocks = found
}

// fresh returns the deadlocks that share no grant with a known one. So one that grows is logged once.
func fresh(found, known []*pb.Deadlock) []*pb.Deadlock {
	tokens := map[int64]bool{}
	for _, d := range known {
		for _, link := range d.Links {
			tokens[link.Token] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(found), func(d *pb.Deadlock) bool {
		return slices.ContainsFunc(d.Links, func(link *pb.Deadlock_Link) bool { return tokens[link.Token] })
	})
}

func abridged(d *pb.Deadlock) *pb.Deadlock {
	return &pb.Deadlock{Links: slices.Clone(d.Links[:min(len(d.Links), maxLinks)]), Partial: len(d.Links) > maxLinks}
}
