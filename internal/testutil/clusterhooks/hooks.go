// Package clusterhooks gives this module's tests the controls of a testcluster.Cluster
// that are not part of its public API:
//
//	i, name, addr := clusterhooks.Of(cluster).Enter()
package clusterhooks

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
)

// Settings can be changed only by a testcluster.Option.
type Settings interface {
	// SetTLS has a cluster made WithGRPC serve its clients over TLS.
	SetTLS(server *tls.Config)
	// SetTick sets the members' TickInterval.
	SetTick(d time.Duration)
	// CheckPeerCertificates has the members refuse a peer that is not at the address
	// that they know, as they do with TLS.
	CheckPeerCertificates()
	// DisableRest has the members send every heartbeat in a bubble, too.
	DisableRest()
	// KeepReleaseWindow lets faults fall between the return of client.Do and the commit of its release.
	KeepReleaseWindow()
	// UseJoin runs each member inside an instance, as embed.Config.Join does. The test must
	// not change the members, or take their disks.
	UseJoin()
	// UseArbiter is UseJoin for instances that share an arbiter. Its grace period is a day, so none takes over.
	UseArbiter()
}

// Hooks are the controls of one cluster.
type Hooks interface {
	Settings

	// Connect opens a connection to an endpoint of ClientConfig.
	Connect(ctx context.Context, address string) (net.Conn, error)
	// JoinClient is the client of the instance around member i. It needs UseJoin, and ends with a Crash.
	JoinClient(i int) client.Client
	// NonVoterClient starts the one instance without a vote, and returns its client. It needs UseJoin.
	NonVoterClient() client.Client
	// ServeNonVoter starts that instance instead with a port for remote clients, and returns its address for Connect.
	// It needs UseJoin and WithGRPC.
	ServeNonVoter() (address string)
	// DiskError is what ends a member whose disk FailDisk broke.
	DiskError() error
	// LogText returns what the members have logged lately.
	LogText() string
	// Running is member i as it runs, nil while it is down; to look at it, and to have
	// it change the members, is no fault of the watch's sight.
	Running(i int) *raftlock.Node
	// Enter makes a place in the list for one more member that is not yet asked for,
	// and returns its number, name and address. Restart starts it.
	Enter() (i int, name, addr string)
	// Configure gives member i another InitialCluster for its next start: itself and others.
	Configure(i int, others ...int)
	// Move gives member i, which is down, another peer address, and returns it.
	Move(i int) string
	// KeepDisk returns what puts the disk back that member i has now, after LoseDisk
	// and whatever followed: the member starts on it with the next Restart.
	KeepDisk(i int) (putBack func())
	// Unstart gives member i, which is down, the disk of one that crashed in the last step of
	// the first start: it has the cluster, and has not heard that all others have it.
	Unstart(i int)
	// MarkStarted takes Unstart back, but not the log: member i was started, and has met no leader.
	MarkStarted(i int)
	// HasCluster reports whether the disk of member i, which is down, has a cluster id.
	HasCluster(i int) bool
	// Wake ends a Pause of member i as a suspended machine wakes up: its monotonic clock has stood still.
	Wake(i int)
	// TryOpen returns the error of Open for member i, which is down, and stays so.
	TryOpen(i int) error
}

// Carrier lets [Of] find the hooks of the struct that embeds it. It adds no exported
// field or method to that struct.
type Carrier struct{ carried Hooks }

// Carry returns a Carrier of h.
func Carry(h Hooks) Carrier { return Carrier{h} }

func (c Carrier) hooks() Hooks { return c.carried }

// Of returns the hooks of a *testcluster.Cluster.
func Of(cluster interface{ hooks() Hooks }) Hooks { return cluster.hooks() }
