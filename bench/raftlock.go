package main

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"github.com/raftlock/raftlock/bench/internal/host"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

// These are places in a cluster whose leader comes first.
const atLeader, atFollower = 0, 1

func startRemote(ctx context.Context, in *instance) error { return startDialed(ctx, in, nil) }

func startRemoteTLS(ctx context.Context, in *instance) error {
	secure, err := mutualTLS()
	if err != nil {
		return err
	}
	return startDialed(ctx, in, secure)
}

// inProcess calls through the client of one member of a new cluster.
func inProcess(startCluster func(context.Context, *instance) ([]*embed.Member, error), member int) func(context.Context, *instance) error {
	return func(ctx context.Context, in *instance) error {
		cluster, err := startCluster(ctx, in)
		if err != nil {
			return err
		}
		in.client = cluster[member].Client()
		in.acquire = raftlockAcquire(in.client)
		return nil
	}
}

// startFixed starts a cluster with InitialCluster, and without TLS.
func startFixed(ctx context.Context, in *instance) ([]*embed.Member, error) {
	return startMembers(ctx, in, nil)
}

func startDialed(ctx context.Context, in *instance, secure *tls.Config) error {
	cluster, err := startMembers(ctx, in, secure)
	if err != nil {
		return err
	}
	config := client.Config{TLS: secure}
	for _, m := range cluster {
		config.Endpoints = append(config.Endpoints, m.ClientAddr())
	}
	return dial(in, config)
}

func dialMembers(_ context.Context, in *instance, addrs []string) error {
	return dial(in, client.Config{Endpoints: addrs})
}

func dial(in *instance, config client.Config) error {
	c, err := client.Dial(config)
	if err != nil {
		return err
	}
	in.onClose(c.Close)
	in.client, in.acquire = c, raftlockAcquire(c)
	return nil
}

// startMembers starts a cluster with the default settings. The leader comes first.
func startMembers(ctx context.Context, in *instance, secure *tls.Config) (cluster []*embed.Member, err error) {
	addrs, err := host.FreeAddrs(2 * members)
	if err != nil {
		return nil, err
	}
	for i := range members {
		m, err := openMember(in, i, addrs, secure)
		if err != nil {
			return nil, err
		}
		cluster = append(cluster, m)
	}
	return in.leaderFirst(ctx, cluster)
}

func (in *instance) leaderFirst(ctx context.Context, cluster []*embed.Member) ([]*embed.Member, error) {
	leader, err := awaitLeader(ctx, cluster, func(m *embed.Member) bool { return m.Node().IsLeader() })
	if err != nil {
		return nil, err
	}
	cluster[0], cluster[leader] = cluster[leader], cluster[0]
	in.members = cluster
	return cluster, nil
}

// openMember starts member i. addrs has the addresses for peers, then those for clients.
func openMember(in *instance, i int, addrs []string, secure *tls.Config) (*embed.Member, error) {
	peers := map[string]string{}
	for peer := range members {
		peers[fmt.Sprint("n", peer)] = addrs[peer]
	}
	name := fmt.Sprint("n", i)
	peerPort, err := in.listen(addrs[i])
	if err != nil {
		return nil, err
	}
	clientPort, err := in.listen(addrs[members+i])
	if err != nil {
		return nil, errors.Join(err, peerPort.Close())
	}
	m, err := embed.Open(embed.Config{
		Name: name, DataDir: filepath.Join(in.dir, name), InitialCluster: peers,
		PeerListener: peerPort, ClientListener: clientPort, PeerTLS: secure, ClientTLS: secure,
	})
	if err == nil {
		in.onClose(m.Close)
	}
	return m, err
}

func serveMember(in *instance, i int, addrs []string) (leads func() bool, err error) {
	m, err := openMember(in, i, addrs, nil)
	return func() bool { return m.Node().IsLeader() }, err
}

// throughDo replaces the raw calls of a system with client.Do, and its tries with client.Hold.
func throughDo(start func(context.Context, *instance) error) func(context.Context, *instance) error {
	return func(ctx context.Context, in *instance) error {
		if err := start(ctx, in); err != nil {
			return err
		}
		in.do = doNothing(in.client)
		in.acquire = func(ctx context.Context, lock, _ string) (releaseFunc, error) {
			held, err := client.Hold(ctx, in.client, lock, client.NoWait())
			if errors.Is(err, client.ErrLockHeld) {
				return nil, errHeld
			}
			return func(ctx context.Context) error { return held.Release(ctx) }, err
		}
		return nil
	}
}

func doNothing(c client.Client) func(ctx context.Context, lock string) error {
	return func(ctx context.Context, lock string) error {
		return client.Do(ctx, c, lock, func(context.Context, int64) error { return nil })
	}
}

func raftlockAcquire(c client.Client) acquireFunc {
	const clientID = "bench"
	return func(ctx context.Context, lock, id string) (releaseFunc, error) {
		got, err := c.Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: clientID, RequestID: id, TTL: ttl})
		if errors.Is(err, client.ErrLockHeld) {
			return nil, errHeld
		} else if err != nil {
			return nil, err
		}
		return func(ctx context.Context) error {
			_, err := c.Release(ctx, &client.ReleaseRequest{LockID: lock, ClientID: clientID, Version: got.Lock.Version})
			return err
		}, nil
	}
}

// mutualTLS returns a configuration for members and clients, with one self-signed certificate.
func mutualTLS() (*tls.Config, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private, Leaf: leaf}},
		RootCAs:      pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}, nil
}
