package testcluster_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

func TestTwentyInstancesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3, testcluster.WithGRPC())
		var mu sync.Mutex
		var tokens []int64
		var all sync.WaitGroup
		for i := range 20 {
			locks := cluster.Instance(i)
			all.Go(func() {
				err := client.Do(t.Context(), locks, "a", func(_ context.Context, token int64) error {
					mu.Lock()
					defer mu.Unlock()
					tokens = append(tokens, token)
					return nil
				})
				if err != nil {
					t.Errorf("instance %d: %v", i, err)
				}
			})
		}
		all.Wait()
		if len(tokens) != 20 || !slices.IsSorted(tokens) {
			t.Errorf("tokens: %v", tokens)
		}
	})
}
