// Package before has the programs of docs/migration.md that use other lock services.
// It is in testdata, so that this module does not depend on them. After a change,
// compile it in an empty module, with the versions that the page names.
package before

import (
	"context"
	"errors"
	"time"

	"github.com/bsm/redislock"
	"github.com/hashicorp/consul/api"
	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func withRedis(ctx context.Context, rdb *redis.Client, work func(context.Context) error) error {
	retry := &redislock.Options{RetryStrategy: redislock.LinearBackoff(100 * time.Millisecond)}
	lock, err := redislock.Obtain(ctx, rdb, "invoices", 30*time.Second, retry)
	if err != nil {
		return err
	}
	defer lock.Release(ctx)
	return work(ctx) // must end within 30 s, or call lock.Refresh
}

func withEtcd(ctx context.Context, etcd *clientv3.Client, work func(context.Context) error) error {
	session, err := concurrency.NewSession(etcd, concurrency.WithTTL(30))
	if err != nil {
		return err
	}
	defer session.Close()
	mutex := concurrency.NewMutex(session, "invoices")
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	defer mutex.Unlock(ctx)
	return work(ctx) // must watch session.Done()
}

func withConsul(ctx context.Context, consul *api.Client, work func(context.Context) error) error {
	lock, err := consul.LockOpts(&api.LockOptions{Key: "invoices", SessionTTL: "30s"})
	if err != nil {
		return err
	}
	lost, err := lock.Lock(ctx.Done())
	if lost == nil {
		return errors.Join(err, ctx.Err())
	}
	defer lock.Unlock()
	return work(ctx) // must watch lost
}
