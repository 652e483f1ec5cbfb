package callctx

import "context"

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
