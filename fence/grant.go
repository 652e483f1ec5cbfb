package fence

import (
	"context"
	"sync/atomic"
)

// This package links nothing else of the module. So package callctx has the same two unnamed types, and
// the context of work under a lock answers for its token.

type grantKey = struct{ RaftlockToken int64 }

// A grant is what a holder's context tells about its token. It is zero if the context is not that holder's.
type grant = struct {
	Service string        // the name of the cluster's arbiter, or ""
	Lasts   bool          // the work is a leader's or an item's, which is no single run
	Runs    *atomic.Value // has the runLog of this grant
}

func grantOf(ctx context.Context, token int64) grant {
	g, _ := ctx.Value(grantKey{token}).(grant)
	return g
}
