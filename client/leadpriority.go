package client

import (
	"context"
	"math"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
)

const (
	// lowestPriority displaces no leader, whatever priorities the others have.
	lowestPriority = -1000
	// After an error of its work, a candidate loses its priority for a time that doubles between these two.
	firstDemotion, longestDemotion = 2 * time.Minute, 10 * time.Minute
)

// leadPriority keeps a preferred candidate whose work fails from interrupting a healthy leader again and
// again. Only another term shows whether the work has recovered, so the priority comes back after a while.
// It is nil for a job, and without WithPriority. Its methods then do nothing.
type leadPriority struct {
	clock    clock.Clock
	chosen   int32
	demotion time.Duration // the last one
	returns  time.Time
}

func newLeadPriority(own clock.Clock, opts []HoldOption) *leadPriority {
	const unset = math.MinInt32
	given := holdOptions{req: AcquireRequest{Priority: unset}}
	for _, opt := range opts {
		opt(&given)
	}
	if given.req.Priority == unset {
		return nil
	}
	return &leadPriority{clock: own, chosen: given.req.Priority}
}

// demote follows an error of work that has run for so long.
func (p *leadPriority) demote(ran time.Duration) {
	if p == nil {
		return
	}
	if ran >= longestDemotion {
		p.demotion = 0
	}
	p.demotion = min(max(2*p.demotion, firstDemotion), longestDemotion)
	p.returns = p.clock.Now().Add(p.demotion)
}

// apply gives o its current priority. It returns the context of the next call, which is cancelled when the
// chosen priority returns. end reports whether that has happened.
func (p *leadPriority) apply(ctx context.Context, o *holdOptions) (_ context.Context, end func() (hasReturned bool)) {
	if p == nil {
		return ctx, func() bool { return false }
	}
	left := p.returns.Sub(p.clock.Now())
	if left <= 0 {
		o.req.Priority = p.chosen
		return ctx, func() bool { return false }
	}
	o.req.Priority = lowestPriority
	ctx, cancel := context.WithCancel(ctx) // a deadline would end the wait early, and with an error to log
	timer := p.clock.AfterFunc(left, cancel)
	return ctx, func() bool {
		defer cancel()
		return !timer.Stop()
	}
}
