package callctx

import (
	"context"

	"github.com/raftlock/raftlock/internal/base/grantinfo"
)

// ServiceHost is the Host of an instance, which may have an arbiter.
type ServiceHost interface {
	// Service returns the name of the arbiter, or "".
	Service() string
}

// Lasting marks the context of work under the grant with that token: see grantinfo.Grant.Lasts.
// A Close waits for such work only if it was told to stop.
func Lasting(work context.Context, token int64) context.Context {
	WorkOf(work).State().flags.Or(lasts)
	grant := grantinfo.Of(work, token)
	grant.Lasts = true
	return context.WithValue(work, grantinfo.Key{Token: token}, grant)
}
