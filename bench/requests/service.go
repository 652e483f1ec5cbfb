//go:build linux

package main

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/bench/internal/distance"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/base/secret"
)

const instances, poolSize = 3, 20

// service is three instances in this process, with Join, a secret, an arbiter and their data in memory.
type service struct {
	instances []*instance
	admin     *sql.DB      // has no lag, and is not counted
	trips     atomic.Int64 // of all instances to the database
	cleanups  []func() error
}

type instance struct {
	db                   *sql.DB
	locks                client.Client
	fenced, singleCommit *fence.DB
}

func startService(ctx context.Context, database string, lag time.Duration) (_ *service, err error) {
	s := new(service)
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	config, err := pgx.ParseConfig(database)
	if err != nil {
		return nil, err
	}
	s.admin = stdlib.OpenDB(*config)
	s.cleanups = append(s.cleanups, s.admin.Close)
	// The tokens of an earlier load are from another cluster.
	if _, err := s.admin.ExecContext(ctx, schema+"; DROP TABLE IF EXISTS raftlock_fences"); err != nil {
		return nil, err
	}
	members, err := s.startCluster(ctx, lag)
	if err != nil {
		return nil, err
	}
	for _, m := range members {
		db := s.openPool(*config, lag)
		s.instances = append(s.instances, &instance{
			db: db, locks: m.Client(), fenced: fence.NewDB(db, fence.PostgreSQL), singleCommit: fence.NewDB(db, fence.PostgreSQL, fence.SingleCommit()),
		})
	}
	return s, fence.NewDB(s.admin, fence.PostgreSQL).CreateTable(ctx)
}

func (s *service) close() {
	for _, cleanup := range slices.Backward(s.cleanups) {
		_ = cleanup() // the figures are complete
	}
}

func (s *service) startCluster(ctx context.Context, lag time.Duration) (members []*embed.Member, _ error) {
	dir, err := os.MkdirTemp("/dev/shm", "requests")
	if err != nil {
		return nil, err
	}
	s.cleanups = append(s.cleanups, func() error { return os.RemoveAll(dir) })
	var listeners []net.Listener
	var addrs []string
	for range instances {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		s.cleanups = append(s.cleanups, l.Close)
		listeners, addrs = append(listeners, distance.Listener(l, lag)), append(addrs, l.Addr().String())
	}
	shared, store := secret.New(), new(arbitertest.Memory)
	for i, l := range listeners {
		name := fmt.Sprint("n", i)
		m, err := embed.Open(embed.Config{
			Name: name, DataDir: filepath.Join(dir, name), PeerListener: l, Join: addrs, Secret: shared, Ephemeral: true,
			Arbiter: store, ArbiterGrace: 10 * time.Second, AutoInit: true, InitPause: time.Millisecond, LeaveTimeout: time.Millisecond,
		})
		if err != nil {
			return nil, err
		}
		s.cleanups, members = append(s.cleanups, m.Close), append(members, m)
	}
	return members, awaitVoters(ctx, members)
}

// awaitVoters returns when all instances vote, and get locks. A cluster with fewer voters would be faster.
func awaitVoters(ctx context.Context, members []*embed.Member) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for _, m := range members {
		for m.Metrics(ctx).Raft.Voters != instances || client.Do(ctx, m.Client(), "first", func(context.Context, int64) error { return nil }) != nil {
			if err := ctx.Err(); err != nil {
				return fmt.Errorf("wait for the cluster: %w", err)
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	return nil
}

func (s *service) openPool(config pgx.ConnConfig, lag time.Duration) *sql.DB {
	config.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return countingConn{distance.Conn(conn, lag), &s.trips}, nil
	}
	db := stdlib.OpenDB(config)
	db.SetMaxOpenConns(poolSize)
	db.SetMaxIdleConns(poolSize)
	s.cleanups = append(s.cleanups, db.Close)
	return db
}

// countingConn counts round trips, because pgx sends each request with one write.
type countingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}
