package instance

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/client"
)

// pauseWatch tells an instance without a node whether its cluster pauses all locks. A pause comes only with a new
// cluster, so one question in each term is enough once it is over.
type pauseWatch struct {
	turn  chan struct{} // one slot: who puts a token in owns the other fields
	known pauseTerm     // of the last answer
	asked time.Time
	until time.Time // zero without a pause
}

type pauseTerm struct{ cluster, term uint64 }

const (
	pauseAnswerLife = 200 * time.Millisecond // anybody may send probes
	pauseQuestion   = 500 * time.Millisecond // half of what a probe waits
)

// pauseLeft asks a voter, unless the answer is known. If none comes, the last one counts.
func (s seatBackend) pauseLeft(ctx context.Context, k *knowledge) time.Duration {
	w := &s.in.pause
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-ctx.Done():
		return 0
	}
	now := pauseTerm{uint64(k.Cluster), k.view.Term}
	if isOver := w.known == now && w.until.IsZero(); !isOver && time.Since(w.asked) >= pauseAnswerLife && s.forwards() {
		ctx, cancel := context.WithTimeout(ctx, pauseQuestion)
		defer cancel()
		health, err := s.in.tunnels.Client().Health(ctx, &client.HealthRequest{})
		if w.asked = time.Now(); err == nil {
			if w.known, w.until = now, (time.Time{}); health.PauseLeft > 0 {
				w.until = w.asked.Add(max(health.PauseLeft, pauseAnswerLife))
			}
		}
	}
	return max(time.Until(w.until), 0)
}
