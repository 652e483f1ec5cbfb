package peers

import (
	"context"
	"errors"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// keepDialing greets a member that has not come yet, again and again, until ctx ends.
//
// A new member would ask by itself. But the first member of a cluster may lose its disk,
// and start alone as a second cluster. It asks nobody then, and only this hello tells it.
func (p *Peers) keepDialing(ctx context.Context, name string) {
	timer := p.life.Clock.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		stream, _, err := p.greet(ctx, name, startup.Asks)
		switch {
		case errors.Is(err, membership.ErrDiskLost), errors.Is(err, membership.ErrRemoved):
			p.life.End(err)
			return
		case err == nil:
			_ = stream.Close() // it has heard what there is to say
		}
		timer.Reset(maxRedial)
	}
}

// dialVacant starts to dial the members of now that have not come, and stops for all others.
func (p *Peers) dialVacant(old map[string]context.CancelFunc, now *membership.Roster) map[string]context.CancelFunc {
	next := map[string]context.CancelFunc{}
	for i := range now.Members {
		m := &now.Members[i]
		if m.Node != 0 {
			continue
		}
		if next[m.Name] = old[m.Name]; next[m.Name] == nil {
			ctx, cancel := context.WithCancel(p.life.Ctx)
			next[m.Name] = cancel
			p.life.Go("dial a new member", func() {
				defer cancel()
				p.keepDialing(ctx, m.Name)
			})
		}
	}
	for name, cancel := range old {
		if next[name] == nil {
			cancel()
		}
	}
	return next
}
