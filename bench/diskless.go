//go:build !baseline

package main

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/embed"
)

// diskless are measured only if -systems names them. make diskless does so, with -dir in memory.
var diskless = []system{
	{name: "arbiter", label: "raftlock Do, arbiter, leader", start: withArbiter(inProcess(startJoined, atLeader))},
	{name: "arbiter-follower", label: "raftlock Do, arbiter, follower", start: withArbiter(inProcess(startJoined, atFollower))},
	{name: "arbiter-remote", label: "raftlock Do, arbiter, remote", start: withArbiter(startJoinedRemote)},
	{name: "redis-volatile", label: "Redis without persistence", program: redisServer, start: func(ctx context.Context, in *instance) error {
		in.volatile = true
		return startRedis(ctx, in)
	}},
}

// withArbiter uses the shortest grace period, so that each measurement has several renewals.
func withArbiter(start func(context.Context, *instance) error) func(context.Context, *instance) error {
	return throughDo(func(ctx context.Context, in *instance) error {
		store := new(arbitertest.Memory)
		in.adjust = func(cfg *embed.Config) {
			cfg.Arbiter, cfg.ArbiterGrace, cfg.Ephemeral, cfg.LeaveTimeout = store, 10*time.Second, true, time.Millisecond
		}
		return start(ctx, in)
	})
}
