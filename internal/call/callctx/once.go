package callctx

import (
	"context"
	"time"
)

// Once has the private options of client.Once, for the command.
type Once struct {
	// Period is that of the schedule, which the record names. A repeated call asks only for the rest of it.
	Period time.Duration
	// OnOtherPeriod replaces the warning about a call that a record of another period has skipped.
	OnOtherPeriod func(recorded string)
	// NoDrain ends the run with its caller's context.
	NoDrain bool
}

type onceKey struct{}

// In returns a context with the options.
func (o Once) In(ctx context.Context) context.Context { return context.WithValue(ctx, onceKey{}, o) }

// OnceOf returns the options in ctx, or the zero value.
func OnceOf(ctx context.Context) Once {
	o, _ := ctx.Value(onceKey{}).(Once)
	return o
}
