package monitor

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/lifetime"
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
	m.cfg.Life.Go("read the history", func() {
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

func (m *Monitor) ownHistory() *pb.History {
	history := m.cfg.Recorder.History()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, d := range m.deadlocks[:min(len(m.deadlocks), maxDeadlocks)] {
		history.Deadlocks = append(history.Deadlocks, abridged(d))
	}
	return history
}
