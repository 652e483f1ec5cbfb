//go:build !baseline

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
)

// startJoined starts instances as the README does: with Join and a secret. The leader comes first.
func startJoined(ctx context.Context, in *instance) (cluster []*embed.Member, err error) {
	addrs, err := freeAddrs(members)
	if err != nil {
		return nil, err
	}
	config := embed.Config{Join: addrs, Secret: secret.New(), AutoInit: true, InitPause: time.Millisecond}
	for i, addr := range addrs {
		config.Name = fmt.Sprint("n", i)
		config.DataDir, config.ListenPeer = filepath.Join(in.dir, config.Name), addr
		m, err := embed.Open(config)
		if err != nil {
			return nil, err
		}
		in.onClose(m.Close)
		cluster = append(cluster, m)
	}
	for _, m := range cluster {
		if err := await(ctx, func() error { return checkVoter(ctx, m) }); err != nil {
			return nil, err
		}
	}
	return leaderFirst(ctx, cluster)
}

// checkVoter returns nil if an instance votes, and gets a lock. A cluster with fewer voters would be faster.
func checkVoter(ctx context.Context, m *embed.Member) error {
	if m.Metrics(ctx).Raft.Voters != members {
		return errors.New("not all instances vote")
	}
	return client.Do(ctx, m.Client(), "first", func(context.Context, int64) error { return nil })
}
