package main

import (
	"context"
	"errors"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"

	"github.com/raftlock/raftlock/client"
)

// doFunc calls fn under a lock, with a context that ends when the lock is lost.
type doFunc func(ctx context.Context, name string, ttl time.Duration, fn func(context.Context)) error

func overRaftlock(locks client.RaftLockClient) doFunc {
	return func(ctx context.Context, name string, ttl time.Duration, fn func(context.Context)) error {
		return client.Do(ctx, locks, name, func(ctx context.Context, _ int64) error { fn(ctx); return nil }, client.WithTTL(ttl))
	}
}

func overRedis(addr string) doFunc {
	locks := redislock.New(redis.NewClient(&redis.Options{Addr: addr, PoolSize: 100}))
	return func(ctx context.Context, name string, ttl time.Duration, fn func(context.Context)) error {
		lock, err := locks.Obtain(ctx, name, ttl, nil)
		if err != nil {
			return err
		}
		held, lose := context.WithCancel(ctx)
		defer lose()
		go func() {
			for sleep(held, ttl/3) {
				if errors.Is(lock.Refresh(held, ttl, nil), redislock.ErrNotObtained) {
					lose()
				}
			}
		}()
		fn(held)
		return lock.Release(ctx)
	}
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
