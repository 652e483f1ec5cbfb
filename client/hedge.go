package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/call/callctx"
)

// A holder divides the time of a renewal among the members, because some may hang. The parts
// get shorter with each failure. After an outage or an election, they may all be shorter than
// a write. So a member at which a part has run out also gets a hedged renewal, which waits
// for as long as the lease lasts. A second renewal does no harm: none shortens a grant.
// A client in process has no endpoints. Its hedged renewal begins when a whole attempt has run out.
//
// In a busy process, the allowance can make the first part longer than the lease. Its answer may
// be just late, so it goes on. Other members get a hedged renewal when the plain part is over.

// hedgedRenewals are the hedged renewals of one holder. The zero value is ready.
type hedgedRenewals struct {
	mu      sync.Mutex
	cancels map[callctx.Endpoint]context.CancelFunc
	running sync.WaitGroup
}

// attempt makes an ordinary renewal, whose time limit without the allowance is plain. Its hedged
// renewals end with life at the latest. renew must tell the lease its outcome.
func (p *hedgedRenewals) attempt(ctx, life context.Context, plain time.Duration, renew func(context.Context) error) error {
	err := renew(callctx.Options{Hedge: func(e callctx.Endpoint) { p.start(life, e, renew) }, HedgeAfter: plain / 2}.In(ctx))
	if errors.Is(err, ErrTimeout) && ctx.Err() != nil {
		p.start(life, nil, renew)
	}
	return err
}

// start starts a hedged renewal at e, unless one is under way there. Nil means anywhere.
func (p *hedgedRenewals) start(life context.Context, e callctx.Endpoint, renew func(context.Context) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if life.Err() != nil || p.cancels[e] != nil || e == nil && len(p.cancels) > 0 {
		return
	}
	if p.cancels == nil {
		p.cancels = map[callctx.Endpoint]context.CancelFunc{}
	}
	ctx, cancel := context.WithCancel(callctx.Options{Only: e}.In(life))
	cancels := p.cancels // end may replace it
	cancels[e] = cancel
	p.running.Go(func() {
		defer cancel()
		_ = renew(ctx) // the ordinary renewals go on, and find a loss in the lease
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(cancels, e)
	})
}

// end cancels the hedged renewals that are under way. It does not wait.
func (p *hedgedRenewals) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, cancel := range p.cancels {
		cancel()
	}
	p.cancels = nil
}
