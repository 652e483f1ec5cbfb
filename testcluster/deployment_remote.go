package testcluster

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/internal/serve/graceful"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

// joinHost is the DNS name of all instances.
const joinHost = "instances.invalid"

// Dial returns a remote client that knows only the DNS name in Join. Connections to a stopped
// instance get no response, as with a deleted pod. Partitions do not affect the client. The test's
// cleanup closes it.
func (d *Deployment) Dial() client.Client {
	d.tb.Helper()
	remote, err := client.Dial(client.Config{
		Endpoints: []string{joinHost + ":7101"}, DialOptions: []grpc.DialOption{grpc.WithContextDialer(d.connect), &d.leases}, Stream: client.StreamOn,
		Logger: d.journal.logger(),
	})
	if err != nil {
		d.tb.Fatalf("testcluster: dial: %v", err)
	}
	grpcclient.SteeringOf(remote).SetLookup(d.lookUpHosts)
	d.tb.Cleanup(func() { _ = remote.Close() }) // it has no error
	d.dialed++
	return d.recorder.Client(remote, fmt.Sprint("remote", d.dialed))
}

// CacheDNS makes DNS return its current records to instances and remote clients for the duration
// ttl.
func (d *Deployment) CacheDNS(ttl time.Duration) {
	addrs, _ := d.resolve(context.Background()) // in memory: no error
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cached, d.cachedUntil = addrs, time.Now().Add(ttl)
}

func (d *Deployment) lookUpHosts(ctx context.Context, _ string) ([]string, error) {
	hosts, err := d.resolve(ctx)
	for i, addr := range hosts {
		hosts[i], _, _ = net.SplitHostPort(addr)
	}
	return hosts, err
}

func (d *Deployment) connect(ctx context.Context, addr string) (net.Conn, error) {
	if host, _, _ := net.SplitHostPort(addr); host == joinHost {
		if listed, _ := d.resolve(ctx); len(listed) > 0 {
			addr = listed[0]
		}
	}
	conn, err := d.servers.dial(ctx, addr)
	if err != nil {
		<-ctx.Done()
	}
	return conn, err
}

// clientPort is where an instance serves remote clients.
type clientPort struct {
	service *lockservice.Service
	server  *memberServer
	cut     func() // breaks the connections; it may be called again
}

func (d *Deployment) openClientPort(i *Instance) *clientPort {
	addr := i.transport.Addr()
	service := lockservice.New(lockservice.Config{Backend: i.core.Backend(), Cluster: i.core.ClusterID, Leader: i.core.Leader, Voters: i.core.Voters})
	return &clientPort{service, d.servers.serve(addr, service, *i.process), sync.OnceFunc(func() { d.servers.shut(addr) })}
}

// close takes the steps of embed.Run when its context ends.
func (i *Instance) close() error {
	i.warp.Resume()
	i.disk.faults.mend()
	var leaving sync.WaitGroup
	defer leaving.Wait()
	if i.service != nil {
		leaving.Go(func() { graceful.Begin(i.core) })
		i.service.stop()
	}
	graceful.AwaitWork(i.core)
	err := graceful.End(i.core, i.port.service)
	i.disk.isRemoved = i.disk.isDefault && !i.disk.isKept
	defer time.AfterFunc(time.Second/2, i.port.cut).Stop()
	i.port.server.server.GracefulStop()
	return err
}
