package callctx

import (
	"context"
	"sync/atomic"
)

// Package fence links nothing else of the module. So GrantKey and Grant are unnamed types, which it spells out too.

// GrantKey finds the Grant with a token in the context of work under that grant.
type GrantKey = struct{ RaftlockToken int64 }

// Grant is what package fence learns about a token from its holder's context.
type Grant = struct {
	Service string        // the name of the cluster's arbiter, or ""
	Lasts   bool          // the work is a leader's or an item's, which is no single run
	Runs    *atomic.Value // for package fence, which counts the calls of Once in it
}

// ServiceHost is the Host of an instance, which may have an arbiter.
type ServiceHost interface {
	// Service returns the name of the arbiter, or "".
	Service() string
}

// Lasting marks the context of work under the grant with that token: see Grant.Lasts.
func Lasting(work context.Context, token int64) context.Context {
	grant, _ := work.Value(GrantKey{token}).(Grant)
	grant.Lasts = true
	return context.WithValue(work, GrantKey{token}, grant)
}
