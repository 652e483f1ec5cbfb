//go:build !baseline

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/raftlock/raftlock/bench/internal/host"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
)

// startJoined starts instances with Join and a secret. The leader comes first.
func startJoined(ctx context.Context, in *instance) ([]*embed.Member, error) {
	return startJoinedWith(ctx, in, secret.New())
}

func startJoinedRemote(ctx context.Context, in *instance) error {
	shared := secret.New()
	cluster, err := startJoinedWith(ctx, in, shared)
	if err != nil {
		return err
	}
	var addrs []string
	for _, m := range cluster {
		addrs = append(addrs, m.PeerAddr())
	}
	return dialJoined(in, addrs, shared)
}

func dialJoined(in *instance, addrs []string, shared string) error {
	keys, err := secret.Parse(shared)
	if err != nil {
		return err
	}
	return dial(in, client.Config{Endpoints: addrs, TLS: keys.TLS()})
}

func startJoinedWith(ctx context.Context, in *instance, shared string) (cluster []*embed.Member, err error) {
	addrs, err := host.FreeAddrs(members)
	if err != nil {
		return nil, err
	}
	for i := range addrs {
		m, err := openJoined(in, i, addrs, shared)
		if err != nil {
			return nil, err
		}
		cluster = append(cluster, m)
	}
	for _, m := range cluster {
		if err := await(ctx, func() error { return checkVoter(ctx, m) }); err != nil {
			return nil, err
		}
	}
	return in.leaderFirst(ctx, cluster)
}

// openJoined starts the instance that has address i.
func openJoined(in *instance, i int, addrs []string, shared string) (*embed.Member, error) {
	port, err := in.listen(addrs[i])
	if err != nil {
		return nil, err
	}
	name := fmt.Sprint("n", i)
	cfg := embed.Config{
		Name: name, DataDir: filepath.Join(in.dir, name), PeerListener: port,
		Join: addrs, Secret: shared, AutoInit: true, InitPause: time.Millisecond,
	}
	if in.adjust != nil {
		in.adjust(&cfg)
	}
	m, err := embed.Open(cfg)
	if err == nil {
		in.onClose(m.Close)
	}
	return m, err
}

// checkVoter returns nil if an instance votes, and gets a lock. A cluster with fewer voters would be faster.
func checkVoter(ctx context.Context, m *embed.Member) error {
	if m.Metrics(ctx).Raft.Voters != members {
		return errors.New("not all instances vote")
	}
	return client.Do(ctx, m.Client(), "first", func(context.Context, int64) error { return nil })
}
