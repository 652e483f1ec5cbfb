package callctx

import (
	"context"
	"time"
)

// Lead is what a job or an election asks of client.Lead beyond its public options.
type Lead struct {
	// ForJob makes Lead hold its lock as Do would, and leaves it to the job to log its own end.
	ForJob bool
	// OnError takes the errors of the function instead of the log. It may be nil.
	OnError func(error)
}

type leadKey struct{}

// In returns the context for one call of client.Lead.
func (l Lead) In(ctx context.Context) context.Context { return context.WithValue(ctx, leadKey{}, l) }

// TakeLead returns what In has stored, and a context without it, because the work may call Lead again.
func TakeLead(ctx context.Context) (context.Context, Lead) {
	l, found := ctx.Value(leadKey{}).(Lead)
	if found {
		ctx = context.WithValue(ctx, leadKey{}, nil)
	}
	return ctx, l
}

// DefaultLeaderTTL is the TTL of client.Lead in a cluster with the default settings.
const DefaultLeaderTTL = 10 * time.Second

// LeaderTerms is what a client of this module offers to client.Lead.
type LeaderTerms struct {
	// TTL is the default for a leader. It is 0 while a client over the network has had no answer.
	TTL time.Duration
	// Life is the ID of a file that proves the end of this process to its successor, or "".
	// That successor releases the leads whose ClientID contains it.
	Life string
}

// Leader marks the Acquire of a leader. It is nil for a job.
type Leader struct {
	// OnTerms hears the terms of the first client of this module that the call reaches, before that
	// sends anything. It must not block.
	OnTerms func(LeaderTerms)
	// HasDefaultTTL lets the renewals follow the terms, which a first answer may have changed.
	HasDefaultTTL bool
}

// Tell calls OnTerms, unless l or that is nil.
func (l *Leader) Tell(host Host) {
	if l != nil && l.OnTerms != nil {
		l.OnTerms(host.LeaderTerms())
	}
}
