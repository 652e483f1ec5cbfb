package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/zap"

	"github.com/raftlock/raftlock/bench/internal/host"
)

func startEtcd(ctx context.Context, in *instance) error {
	leader, err := startEtcdMembers(ctx, in)
	if err != nil {
		return err
	}
	return useEtcd(ctx, in, v3client.New(leader.Server))
}

// startEtcdRemote dials only the leader. That saves etcd the hop from a follower.
func startEtcdRemote(ctx context.Context, in *instance) error {
	leader, err := startEtcdMembers(ctx, in)
	if err != nil {
		return err
	}
	return dialEtcd(ctx, in, []string{leader.Clients[0].Addr().String()})
}

func dialEtcd(ctx context.Context, in *instance, addrs []string) error {
	c, err := clientv3.New(clientv3.Config{Endpoints: addrs, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	return useEtcd(ctx, in, c)
}

// startEtcdMembers starts a cluster with the default settings, and returns its leader.
func startEtcdMembers(ctx context.Context, in *instance) (*embed.Etcd, error) {
	addrs, err := host.FreeAddrs(2 * members)
	if err != nil {
		return nil, err
	}
	var cluster []*embed.Etcd
	for i := range members {
		m, err := openEtcd(in, i, addrs)
		if err != nil {
			return nil, err
		}
		cluster = append(cluster, m)
	}
	leader, err := awaitLeader(ctx, cluster, etcdLeads)
	if err != nil {
		return nil, err
	}
	return cluster[leader], nil
}

func etcdLeads(m *embed.Etcd) bool { return m.Server.Leader() == m.Server.MemberID() }

// openEtcd starts member i. addrs has the addresses for peers, then those for clients.
func openEtcd(in *instance, i int, addrs []string) (*embed.Etcd, error) {
	var peers []string
	for i := range members {
		peers = append(peers, fmt.Sprintf("n%d=http://%s", i, addrs[i]))
	}
	config := embed.NewConfig()
	config.Name = fmt.Sprint("n", i)
	config.Dir = filepath.Join(in.dir, config.Name)
	config.InitialCluster = strings.Join(peers, ",")
	config.ListenPeerUrls = []url.URL{{Scheme: "http", Host: addrs[i]}}
	config.ListenClientUrls = []url.URL{{Scheme: "http", Host: addrs[members+i]}}
	config.AdvertisePeerUrls, config.AdvertiseClientUrls = config.ListenPeerUrls, config.ListenClientUrls
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	m, err := embed.StartEtcd(config)
	if err != nil {
		return nil, err
	}
	in.onClose(func() error {
		m.Server.HardStop() // Close alone would try to hand the leadership over, for seconds
		m.Close()
		return nil
	})
	return m, nil
}

func serveEtcd(in *instance, i int, addrs []string) (leads func() bool, err error) {
	m, err := openEtcd(in, i, addrs)
	return func() bool { return etcdLeads(m) }, err
}

// useEtcd takes a lock with one transaction, on a lease that all workers share. That is
// less work than concurrency.Mutex, which also reads its queue, and writes twice to refuse.
func useEtcd(ctx context.Context, in *instance, c *clientv3.Client) error {
	in.onClose(func() error {
		if err := c.Close(); !errors.Is(err, context.Canceled) { // what a client in process returns
			return err
		}
		return nil
	})
	lease, err := c.Grant(ctx, int64(ttl.Seconds()))
	if err != nil {
		return err
	}
	in.acquire = func(ctx context.Context, lock, id string) (releaseFunc, error) {
		created := clientv3.CreateRevision(lock)
		got, err := c.Txn(ctx).If(clientv3.Compare(created, "=", 0)).Then(clientv3.OpPut(lock, id, clientv3.WithLease(lease.ID))).Commit()
		if err != nil {
			return nil, err
		} else if !got.Succeeded {
			return nil, errHeld
		}
		return func(ctx context.Context) error {
			ours := clientv3.Compare(clientv3.CreateRevision(lock), "=", got.Header.Revision)
			freed, err := c.Txn(ctx).If(ours).Then(clientv3.OpDelete(lock)).Commit()
			if err == nil && !freed.Succeeded {
				return errNotHeld
			}
			return err
		}, nil
	}
	return nil
}
