package testcluster

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/serve/graceful"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/pb"
)

// deploymentHookCarrier keeps the name of the field that Deployment embeds unexported.
type deploymentHookCarrier = clusterhooks.DeploymentCarrier

// deploymentHooks implements [clusterhooks.DeploymentHooks], which documents the methods.
type deploymentHooks struct{ *Deployment }

func (d deploymentHooks) HidePrimary() { d.hidesPrimary = true }

func (d deploymentHooks) HideRows() {
	d.openStore = func() arbiter.PrimaryStore { return bucket{d.arbiter.Store(), d.arbiter} }
}

func (d deploymentHooks) ProveClosedRecords() { d.arbiter.change(func() { d.arbiter.proves = true }) }

func (d deploymentHooks) KeepLifeFiles() { d.keepsLives = true }

func (d deploymentHooks) UseSettings(clusterName, text string) {
	d.clusterName, d.sign = clusterName, nil
	if text == "" {
		return
	}
	keys, err := secret.Parse(text)
	if err != nil {
		d.tb.Fatalf("testcluster: %v", err)
	}
	d.sign = keys.MACs
}

func (d deploymentHooks) UseMarkFiles() { d.hasMarkFiles = true }

func (d deploymentHooks) UseStore(open func() arbiter.PrimaryStore) { d.openStore = open }

func (d deploymentHooks) KeepAddresses() { d.keepsAddresses = true }

func (d deploymentHooks) ShareBoot() { d.sharedBoot = d.newBoot() }

func (d deploymentHooks) SplitPrimary() { d.arbiter.change(func() { d.arbiter.isSplit = true }) }

func (d deploymentHooks) DelayArbiterFor(name string, delay time.Duration) {
	d.arbiter.change(func() { d.arbiter.faults.delay, d.arbiter.faults.delaysOnly = delay, d.named(name) })
}

func (d deploymentHooks) SnapshotArbiter() func() { return d.arbiter.backup(0) }

func (d deploymentHooks) SkewInstance(name string, by time.Duration) {
	d.named(name).skew.Store(int64(by))
}

func (d deploymentHooks) BeginDrain(name string) {
	core := d.named(name).core
	d.ending.Go(func() { graceful.Begin(core) })
}

func (d deploymentHooks) Connect(ctx context.Context, address string) (net.Conn, error) {
	return d.servers.dial(ctx, address)
}

func (d deploymentHooks) AddressOf(name string) string { return d.named(name).transport.Addr() }

func (d deploymentHooks) HistoryOf(name string) func(context.Context) (*pb.History, error) {
	return d.named(name).core.Backend().GetHistory
}

func (d deploymentHooks) Log() string { return d.journal.String() }

func (d deploymentHooks) DiskOf(name string) *clusterhooks.Disk { return &d.named(name).disk.Disk }

func (d deploymentHooks) named(name string) *Instance {
	return d.running[slices.IndexFunc(d.running, func(i *Instance) bool { return i.Name() == name })]
}
