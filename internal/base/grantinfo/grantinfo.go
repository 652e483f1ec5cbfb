// Package grantinfo is what package client tells package fence about a token. It is the only package of
// the client that fence links, so it imports only the standard library.
package grantinfo

import (
	"context"
	"sync/atomic"
)

// Key finds the Grant with a token in the context of work under that grant.
type Key struct{ Token int64 }

// Grant is what a holder's context tells about its token.
type Grant struct {
	Locks   []string      // all locks of the hold, for which the token is valid; read-only
	Service string        // the name of the cluster's arbiter, or ""
	Lasts   bool          // the work is a leader's or an item's, which is no single run
	Group   string        // of the item whose lock is Locks[0], or ""
	Runs    *atomic.Value // for package fence, which counts the calls of Once of one run in it
}

// Of returns the zero Grant unless ctx is that of the token's holder.
func Of(ctx context.Context, token int64) Grant {
	grant, _ := ctx.Value(Key{token}).(Grant)
	return grant
}
