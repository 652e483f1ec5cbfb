//go:build linux

package main

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"

	"github.com/raftlock/raftlock/bench/internal/host"
)

// startRedis starts one server without persistence.
func (s *site) startRedis(secure bool) (*servers, error) {
	addrs, err := host.FreeAddrs(1)
	if err != nil {
		return nil, err
	}
	ip, port, _ := net.SplitHostPort(addrs[0]) // a listener has had it
	cmd := exec.CommandContext(s.ctx, "redis-server", "--bind", ip, "--port", port, "--dir", s.temp, "--save", "")
	if secure {
		cmd.Args = append(cmd.Args, "--port", "0", "--tls-port", port,
			"--tls-ca-cert-file", s.own.CA, "--tls-cert-file", s.own.Cert, "--tls-key-file", s.own.Key)
	}
	if err := s.start(cmd); err != nil {
		return nil, err
	}
	return &servers{secure: secure, processes: []*exec.Cmd{cmd}, endpoints: addrs}, s.await(func(context.Context) error {
		conn, err := net.Dial("tcp", addrs[0])
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// redislock polls a held lock, because Redis has no queue.
func (s *site) redislock(v *servers) (driver, error) {
	config := &redis.Options{Addr: v.endpoints[0], PoolSize: s.callers}
	if v.secure {
		config.TLSConfig = s.appTLS
	}
	locks := redislock.New(redis.NewClient(config))
	return s.inProcess(func(ctx context.Context, name string) error {
		lock, err := locks.Obtain(ctx, name, 30*time.Second, &redislock.Options{RetryStrategy: redislock.LinearBackoff(time.Millisecond)})
		if err != nil {
			return err
		}
		return lock.Release(ctx)
	}), nil
}

// startEtcd starts a cluster with the default settings. Its TLS is mutual, also between members.
func (s *site) startEtcd(secure bool) (*servers, error) {
	addrs, err := host.FreeAddrs(2 * members)
	if err != nil {
		return nil, err
	}
	v := &servers{secure: secure}
	var peers []string
	for i := range members {
		peers = append(peers, fmt.Sprintf("n%d=%s%s", i, v.scheme(), addrs[i]))
	}
	for i := range members {
		peer, endpoint := v.scheme()+addrs[i], v.scheme()+addrs[members+i]
		cmd := exec.CommandContext(s.ctx, "etcd", "--name", fmt.Sprint("n", i), "--data-dir", fmt.Sprintf("%s/etcd-%t-%d", s.temp, secure, i),
			"--initial-cluster", strings.Join(peers, ","), "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--listen-client-urls", endpoint, "--advertise-client-urls", endpoint)
		if secure {
			for _, side := range []string{"--", "--peer-"} {
				cmd.Args = append(cmd.Args, side+"client-cert-auth", side+"trusted-ca-file", s.own.CA, side+"cert-file", s.own.Cert, side+"key-file", s.own.Key)
			}
		}
		if err := s.start(cmd); err != nil {
			return nil, err
		}
		v.processes, v.endpoints = append(v.processes, cmd), append(v.endpoints, endpoint)
	}
	return v, nil
}

func (s *site) etcdctl(v *servers) (driver, error) {
	flags := []string{"--endpoints", strings.Join(v.endpoints, ",")}
	if v.secure {
		flags = append(flags, "--cacert", s.app.CA, "--cert", s.app.Cert, "--key", s.app.Key)
	}
	pair := lockCommand("etcdctl", flags)
	return s.inProcess(pair), s.await(func(ctx context.Context) error { return pair(ctx, "first") })
}
