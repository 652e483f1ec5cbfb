package testcluster

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
)

// deploymentHookCarrier keeps the name of the field that Deployment embeds unexported.
type deploymentHookCarrier = clusterhooks.DeploymentCarrier

// deploymentHooks implements [clusterhooks.DeploymentHooks], which documents the methods.
type deploymentHooks struct{ *Deployment }

func (d deploymentHooks) HidePrimary() { d.hidesPrimary = true }

func (d deploymentHooks) SnapshotArbiter() func(restarts bool) {
	restore := d.arbiter.backup(0)
	return func(restarts bool) {
		if restarts {
			d.arbiter.change(func() { d.arbiter.started = time.Now().Add(d.arbiter.skew) })
		}
		restore()
	}
}

func (d deploymentHooks) SkewArbiter(by time.Duration) {
	d.arbiter.change(func() { d.arbiter.skew = by })
}

func (d deploymentHooks) SkewInstance(name string, by time.Duration) {
	d.named(name).skew.Store(int64(by))
}

func (d deploymentHooks) named(name string) *Instance {
	return d.running[slices.IndexFunc(d.running, func(i *Instance) bool { return i.Name() == name })]
}
