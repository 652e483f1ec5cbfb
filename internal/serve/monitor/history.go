package monitor

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/pb"
)

// readingLife is how long callers share a history, so that they do not decide how often the leader makes one.
const readingLife = 200 * time.Millisecond

type reading struct {
	begun   time.Time
	done    chan struct{} // closed when history is set
	history *pb.History
}

// GetHistory returns the leader's history. If there is none to be had, it returns this member's own, with a note.
func (m *Monitor) GetHistory(ctx context.Context) (*pb.History, error) {
	r := m.currentReading()
	select {
	case <-r.done:
		return proto.CloneOf(r.history), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-m.cfg.Life.Ctx.Done():
		return nil, lifetime.ErrClosed
	}
}

func (m *Monitor) currentReading() *reading {
	now := m.cfg.Life.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.reading; r != nil && (!chans.IsClosed(r.done) || now.Sub(r.begun) < readingLife) {
		return r
	}
	r := &reading{begun: now, done: make(chan struct{})}
	m.reading = r
	inherited := m.inherited
	m.cfg.Life.Go("read the history", func() {
		if inherited != nil { // before that, a stuck lock would look fine
			<-inherited
		}
		r.history = m.read()
		r.history.Blockages = m.cfg.Recorder.Blockages() // every member derives them from the log
		close(r.done)
	})
	return r
}

func (m *Monitor) read() *pb.History {
	leader, _ := m.cfg.Leader()
	if leader == m.cfg.Name {
		return m.ownHistory()
	}
	if leader != "" {
		if answer, err := m.send(leader, peerLimit, message{asks: true}); err == nil {
			return answer.history
		}
	}
	own := m.ownHistory()
	own.Notes = slices.Insert(own.Notes, 0, "Deadlock detection is unavailable: no leader answers. This is the history of "+m.cfg.Name+".")
	return own
}

// Inherit makes a new member fetch the history from another one, so that it outlasts a rollout. Only the first call counts.
// GetHistory waits for its end.
func (m *Monitor) Inherit() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.inherited != nil {
		return
	}
	done := make(chan struct{})
	if m.cfg.Life.Go("inherit the history", func() { defer close(done); m.inherit() }) {
		m.inherited = done
	}
}

// inherit takes the longest history. It asks all members at once, because one may be about to stop.
func (m *Monitor) inherit() {
	roster, err := m.cfg.Loop.Look(m.cfg.Life.Ctx, (*replica.Replica).KnownMembers)
	if err != nil {
		return
	}
	legacies := make([]*pb.History, len(roster.Members))
	var asking sync.WaitGroup
	for i, member := range roster.Members {
		if member.Name != m.cfg.Name && member.Node != 0 {
			asking.Go(func() {
				if answer, err := m.send(member.Name, peerLimit, message{inherits: true}); err == nil {
					legacies[i] = answer.history
				}
			})
		}
	}
	asking.Wait()
	if legacies = slices.DeleteFunc(legacies, func(h *pb.History) bool { return h.GetSince() == nil }); len(legacies) > 0 {
		m.cfg.Recorder.Inherit(slices.MinFunc(legacies, func(a, b *pb.History) int { return a.Since.AsTime().Compare(b.Since.AsTime()) }))
	}
}

func (m *Monitor) ownHistory() *pb.History {
	history := m.cfg.Recorder.History()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, d := range m.deadlocks[:min(len(m.deadlocks), maxDeadlocks)] {
		history.Deadlocks = append(history.Deadlocks, abridged(d))
	}
	return history
}
