package diagnostics

import (
	"context"
	"time"
)

// MaxHolds is how many enclosing holds are reported for one wait.
const MaxHolds = 32

// Hold is a grant under which a call runs.
type Hold struct {
	Client string
	Token  int64
	// Joined is when the holder has joined an Acquire that several callers share. Otherwise it is zero.
	Joined time.Time
}

// Scope is the value of ScopeKey in the context of work under locks.
type Scope interface {
	// Holds returns those that last now, the innermost first. It is called without any mutex.
	Holds() []Hold
}

// ScopeKey finds the nearest Scope.
type ScopeKey struct{}

// HoldsOf returns the holds under which a context's work runs.
func HoldsOf(ctx context.Context) []Hold {
	if scope, ok := ctx.Value(ScopeKey{}).(Scope); ok {
		return scope.Holds()
	}
	return nil
}
