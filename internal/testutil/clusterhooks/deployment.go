package clusterhooks

import "time"

// DeploymentHooks are the controls of one testcluster.Deployment.
type DeploymentHooks interface {
	// HidePrimary gives the instances that start from now on a store that tells neither its primary nor the time.
	HidePrimary()
	// SnapshotArbiter is Arbiter.Backup for a server that keeps its identity. It restarts, as from a disk snapshot,
	// or else only the row is put back.
	SnapshotArbiter() (restore func(restarts bool))
	// SkewArbiter sets by how much the arbiter's clock is ahead.
	SkewArbiter(by time.Duration)
	// SkewInstance does that for the clock by which a running instance stamps the record, and judges its age.
	SkewInstance(name string, by time.Duration)
}

// DeploymentCarrier is Carrier for a testcluster.Deployment.
type DeploymentCarrier struct{ carried DeploymentHooks }

// CarryDeployment returns a DeploymentCarrier of h.
func CarryDeployment(h DeploymentHooks) DeploymentCarrier { return DeploymentCarrier{h} }

func (c DeploymentCarrier) deploymentHooks() DeploymentHooks { return c.carried }

// OfDeployment returns the hooks of a *testcluster.Deployment.
func OfDeployment(d interface{ deploymentHooks() DeploymentHooks }) DeploymentHooks {
	return d.deploymentHooks()
}
