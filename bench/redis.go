package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"

	"github.com/raftlock/raftlock/bench/internal/host"
)

const redisServer = "redis-server"

func startRedis(ctx context.Context, in *instance) error {
	c, err := startRedisServer(ctx, in)
	if err != nil {
		return err
	}
	in.acquire = redisAcquire(redislock.New(c))
	return nil
}

// startRedisPipelined lets go-redis send the calls of many workers together, as our
// stream does. go-redis calls this experimental, and does not do it by default.
func startRedisPipelined(ctx context.Context, in *instance) error {
	c, err := startRedisServer(ctx, in)
	if err != nil {
		return err
	}
	pipeline, err := c.AutoPipeline()
	if err != nil {
		return err
	}
	in.acquire = redisAcquire(redislock.New(pipeline))
	return nil
}

// startRedisServer starts one Redis that syncs each write before it answers.
func startRedisServer(ctx context.Context, in *instance) (*redis.Client, error) {
	addrs, err := host.FreeAddrs(1)
	if err != nil {
		return nil, err
	}
	ip, port, err := net.SplitHostPort(addrs[0])
	if err != nil {
		return nil, err
	}
	server := exec.Command(redisServer, "--bind", ip, "--port", port, "--dir", in.dir, "--tcp-backlog", "4096",
		"--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0", "--save", "")
	if in.volatile {
		server.Args = append(server.Args, "--appendonly", "no")
	}
	server.Stderr = os.Stderr
	if err := server.Start(); err != nil {
		return nil, err
	}
	in.onClose(func() error { return errors.Join(server.Process.Signal(syscall.SIGTERM), server.Wait()) })
	if err := await(ctx, func() error { return tryDial(addrs[0]) }); err != nil {
		return nil, err
	}
	// Each worker gets a connection. With the default pool, few writes would share a sync.
	c := redis.NewClient(&redis.Options{Addr: addrs[0], PoolSize: in.workers})
	in.onClose(c.Close)
	in.childCPU = func(ctx context.Context) (time.Duration, error) { return redisCPU(ctx, c) }
	return c, nil
}

func tryDial(addr string) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// redisCPU asks Redis for its CPU time. The kernel tells a parent only after the child's exit.
func redisCPU(ctx context.Context, c *redis.Client) (time.Duration, error) {
	info := c.InfoMap(ctx, "cpu")
	user, errUser := time.ParseDuration(info.Item("CPU", "used_cpu_user") + "s")
	kernel, errKernel := time.ParseDuration(info.Item("CPU", "used_cpu_sys") + "s")
	if err := errors.Join(info.Err(), errUser, errKernel); err != nil {
		return 0, fmt.Errorf("read the CPU time of Redis: %w", err)
	}
	return user + kernel, nil
}

func redisAcquire(locks *redislock.Client) acquireFunc {
	return func(ctx context.Context, lock, id string) (releaseFunc, error) {
		got, err := locks.Obtain(ctx, lock, ttl, &redislock.Options{Token: id})
		if errors.Is(err, redislock.ErrNotObtained) {
			return nil, errHeld
		} else if err != nil {
			return nil, err
		}
		return func(ctx context.Context) error { return got.Release(ctx) }, nil
	}
}
