package blackbox_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// refreshCatalog is the recipe of docs/guides/recipes.md.
func refreshCatalog(ctx context.Context, locks client.Client, isStale func(context.Context) bool, rebuild func(context.Context, int64) error) error {
	var stale bool
	err := client.Do(ctx, locks, "catalog", func(ctx context.Context, _ int64) error {
		stale = isStale(ctx)
		return nil
	}, client.Shared())
	if err != nil || !stale {
		return err
	}
	return client.Do(ctx, locks, "catalog", func(ctx context.Context, token int64) error {
		if !isStale(ctx) {
			return nil
		}
		return rebuild(ctx, token)
	})
}

func TestReadersThatFindWorkWriteOnce(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		var rebuilds atomic.Int32
		isStale := func(context.Context) bool {
			time.Sleep(time.Second) // all readers overlap
			return rebuilds.Load() == 0
		}
		rebuild := func(context.Context, int64) error {
			rebuilds.Add(1)
			return nil
		}
		var readers sync.WaitGroup
		for range 3 {
			locks := c.Client()
			readers.Go(func() { equal(t, "the error", refreshCatalog(t.Context(), locks, isStale, rebuild), nil) })
		}
		readers.Wait()
		equal(t, "the number of rebuilds", rebuilds.Load(), int32(1))
	})
}
