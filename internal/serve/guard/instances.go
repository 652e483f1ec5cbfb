package guard

import (
	"crypto/x509"
	"slices"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// TrustInstances treats callers that have the cluster's secret like calls in process: they have
// no identity, and Authorize is not asked. All others can then administer only if Authorize
// allows it. isInstance must accept nil. Call TrustInstances before the gate is used.
func (g *Gate) TrustInstances(isInstance func(*x509.Certificate) bool) { g.isInstance = isInstance }

func (c *caller) isInstance() bool {
	return c.gate.isInstance != nil && c.gate.isInstance(c.call.Certificate)
}

// checkUnnamed is check for a caller without an identity.
func (c *caller) checkUnnamed() *denial {
	if c.gate.isInstance == nil {
		return nil
	}
	if rule, _ := c.call.rule(); slices.Contains(rule.verbs, access.Administer) && !c.isInstance() {
		return deny(pb.ErrorCode_PERMISSION_DENIED, "%s needs the secret, or a policy with the permission \"administer\"", input.Quoted(c.name()))
	}
	return nil
}
