package clusterhooks

import (
	"context"
	"net"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/storage"
)

// DeploymentHooks are the controls of one testcluster.Deployment.
type DeploymentHooks interface {
	// HidePrimary gives the instances that start from now on a store that does not tell its primary.
	HidePrimary()
	// HideRows gives them one that tells its primary, but has no rows for finished work, like a bucket or a Lease.
	HideRows()
	// ProveClosedRecords makes the arbiter vouch for a closing write, as PostgreSQL does.
	ProveClosedRecords()
	// KeepLifeFiles gives the instances that start from now on a file that proves their end. So Restart
	// after Kill releases their leads, although the test's goroutines under those go on.
	KeepLifeFiles()
	// UseSettings gives the instances that start from now on a cluster name, and a secret of the user's own. Both may be "".
	UseSettings(clusterName, secret string)
	// SplitPrimary makes the arbiter tell each instance another ID.
	SplitPrimary()
	// DelayArbiterFor is Arbiter.Delay for one running instance.
	DelayArbiterFor(name string, delay time.Duration)
	// SnapshotArbiter is Arbiter.Backup for a server that keeps its identity. So only the rows are put back.
	SnapshotArbiter() (restore func())
	// SkewInstance sets by how much the wall clock is ahead by which a running instance writes the record.
	SkewInstance(name string, by time.Duration)
	// UseMarkFiles puts the instances that start from now on on machines instead of pods. They keep a late mark
	// on their disks, and RestartEmpty is a reboot, which keeps only that.
	UseMarkFiles()
	// BeginDrain tells a running instance of a shutdown, as embed.Run does when its context ends. Stop must follow.
	BeginDrain(name string)
	// UseStore gives each instance that starts from now on a real store from open, in place of the arbiter in memory.
	UseStore(open func() arbiter.PrimaryStore)
	// KeepReleaseWindow lets faults fall between the return of client.Do and the commit of its release.
	KeepReleaseWindow()
	// KeepAddresses lets Restart and RestartEmpty start an instance at its former address.
	KeepAddresses()
	// ShareBoot puts the instances that get a new disk from now on on one machine, like pods on one node.
	ShareBoot()
	// Connect opens a connection to the client port of an instance, or fails at once if that has ended.
	Connect(ctx context.Context, address string) (net.Conn, error)
	// AddressOf returns the address of a running instance.
	AddressOf(name string) string
	// HistoryOf returns how the page of a running instance reads the history.
	HistoryOf(name string) func(context.Context) (*pb.History, error)
	// Log returns the newest lines that the instances and their clients have logged.
	Log() string
	// DiskOf returns the disk of a running instance. Read or change it only after the instance has ended.
	DiskOf(name string) *Disk
}

// Disk is what an instance has stored.
type Disk struct {
	State, LateMark []byte
	Log             *storage.MemoryStorage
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
