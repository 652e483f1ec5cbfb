package callctx

import "time"

// FitDefaultTTL is the rule for all default TTLs: a call whose user has chosen none asks for no more than the
// cluster's Limits.DefaultTTL. A longer one would wait for the arbiter, and outlast a takeover. A raised limit
// changes nothing, because it would keep the locks of a dead process for longer. limit is 0 if it is not known.
func FitDefaultTTL(ttl, limit time.Duration) time.Duration {
	if limit <= 0 {
		return ttl
	}
	return min(ttl, limit)
}

// UsualTTL is the default of Limits.DefaultTTL, and the default TTL of client.Hold.
const UsualTTL = 30 * time.Second

// IsDefaultTTL reports whether nobody has chosen the TTL of an Acquire: neither the user, nor a wrapper.
func (o Options) IsDefaultTTL(ttl time.Duration) bool { return ttl != 0 && ttl == o.DefaultTTL }

// FitTTL returns what an Acquire with ttl asks of a cluster whose DefaultTTL is limit, and notes it in the Report.
func (o Options) FitTTL(ttl, limit time.Duration) time.Duration {
	if !o.IsDefaultTTL(ttl) {
		return ttl
	}
	ttl = FitDefaultTTL(ttl, limit)
	if o.Report != nil {
		o.Report.ttl.Store(int64(ttl))
	}
	return ttl
}

// TTL returns what has become of the TTL of an Acquire, when that has returned. r may be nil.
func (r *Report) TTL(asked time.Duration) time.Duration {
	if r == nil {
		return asked
	}
	return FitDefaultTTL(asked, time.Duration(r.ttl.Load()))
}
