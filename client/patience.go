package client

import (
	"context"
	"errors"
	"sync"

	"github.com/raftlock/raftlock/pb"
)

// A holder divides the time of a renewal among the members, because some may hang. The parts
// get shorter with each failure. After an outage or an election, they may all be shorter than
// a write. So a member at which a part has run out also gets a patient renewal, which waits
// for as long as the lease lasts. A second renewal does no harm: none shortens a grant.
// A client in process has no endpoints. Its patient renewal begins when a whole attempt has run out.

// timeoutKey finds a func(*endpoint) in the context of a renewal. It must not block.
type timeoutKey struct{}

// onlyKey finds the endpoint of a patient renewal in its context.
type onlyKey struct{}

// noteTimeout tells the holder if an attempt at e has failed by a timeout.
func noteTimeout(ctx context.Context, e *endpoint, f *failure) {
	if tell, ok := ctx.Value(timeoutKey{}).(func(*endpoint)); ok && f.code == pb.ErrorCode_TIMEOUT {
		tell(e)
	}
}

// patientRenewals are the patient renewals of one holder. The zero value is ready.
type patientRenewals struct {
	mu      sync.Mutex
	cancels map[*endpoint]context.CancelFunc
	running sync.WaitGroup
}

// attempt makes an ordinary renewal. Each timeout in it starts a patient one, which ends
// with life at the latest. renew must tell the lease its outcome.
func (p *patientRenewals) attempt(ctx, life context.Context, renew func(context.Context) error) error {
	err := renew(context.WithValue(ctx, timeoutKey{}, func(e *endpoint) { p.start(life, e, renew) }))
	if errors.Is(err, ErrTimeout) && ctx.Err() != nil {
		p.start(life, nil, renew)
	}
	return err
}

// start starts a patient renewal at e, unless one is under way there. Nil means anywhere.
func (p *patientRenewals) start(life context.Context, e *endpoint, renew func(context.Context) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if life.Err() != nil || p.cancels[e] != nil || e == nil && len(p.cancels) > 0 {
		return
	}
	if p.cancels == nil {
		p.cancels = map[*endpoint]context.CancelFunc{}
	}
	ctx, cancel := context.WithCancel(context.WithValue(life, onlyKey{}, e))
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

// end cancels the patient renewals that are under way. It does not wait.
func (p *patientRenewals) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, cancel := range p.cancels {
		cancel()
	}
	p.cancels = nil
}
