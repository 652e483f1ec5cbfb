package client

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/pb"
)

// A hold divides the time of a renewal among the members, because some may hang. The parts
// get shorter with each failure. After an outage or an election, they may all be shorter than
// a write. So a member at which a part has run out also gets a patient renewal, which waits
// for as long as the lease lasts. A second renewal does no harm: none shortens a grant.

// timeoutKey finds a func(*endpoint) in the context of a renewal. It must not block.
type timeoutKey struct{}

// onlyKey finds the endpoint of a patient renewal in its context.
type onlyKey struct{}

// noteTimeout tells the lease of a renewal if an attempt at e has failed by a timeout.
func noteTimeout(ctx context.Context, e *endpoint, f *failure) {
	if tell, ok := ctx.Value(timeoutKey{}).(func(*endpoint)); ok && f.code == pb.ErrorCode_TIMEOUT {
		tell(e)
	}
}

// renewPatiently starts a patient renewal at e, unless one is under way there.
func (l *lease) renewPatiently(e *endpoint, ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.over != nil || l.mu.patient[e] != nil {
		return
	}
	if l.mu.patient == nil {
		l.mu.patient = map[*endpoint]context.CancelFunc{}
	}
	ctx, cancel := context.WithCancel(context.WithValue(l.life, onlyKey{}, e))
	running := l.mu.patient // endPatienceLocked may replace it
	running[e] = cancel
	go func() {
		defer cancel()
		_ = l.renew(ctx, ttl) // the lease takes the outcome in
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(running, e)
	}()
}

// endPatienceLocked ends the patient renewals, after an ordinary one has succeeded.
func (l *lease) endPatienceLocked() {
	for _, cancel := range l.mu.patient {
		cancel()
	}
	l.mu.patient = nil
}
