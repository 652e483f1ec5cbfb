package client

import "time"

// WithDefaultTTL replaces the default TTL of 30 s, for a library that takes locks for its users. Unlike
// [WithTTL], which overrides it, it gives way to a lower Limits.DefaultTTL of the cluster.
// [Lead] keeps Limits.LeaderTTL.
func WithDefaultTTL(ttl time.Duration) HoldOption {
	return func(o *holdOptions) {
		if ttl <= 0 {
			o.refuse("ttl", ttl, "must be positive")
		}
		o.req.TTL = ttl
	}
}

// TTL returns the TTL with which the lock is renewed. Without [WithTTL], the cluster's settings decide it.
func (h *Held) TTL() time.Duration { return h.lease.ttl() }

func (l *holder) ttl() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.state.TTL()
}

// request returns a new request for the lock. The client that it reaches may lower a TTL that nobody has chosen.
func (o *holdOptions) request(c RaftLockClient) *pendingAcquire {
	k := newPending(c, &o.req, true)
	if o.ttl == 0 {
		k.defaultTTL = o.req.TTL
	}
	return k
}
