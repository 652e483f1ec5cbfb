package observe_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// BenchmarkObservedRate has 256 workers and three members in memory, so that no disk hides the
// cost of observing. To compare with an older commit, copy this file there.
func BenchmarkObservedRate(b *testing.B) {
	for _, locks := range []int{256, 1} {
		b.Run(fmt.Sprint("locks=", locks), func(b *testing.B) {
			leader := openLeader(b)
			var workers sync.WaitGroup
			var begun atomic.Int64
			b.ResetTimer()
			for i := range 256 {
				lock := fmt.Sprint("lock-", i%locks)
				workers.Go(func() {
					for begun.Add(1) <= int64(b.N) {
						if err := client.Do(b.Context(), leader, lock, func(context.Context, int64) error { return nil }); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			workers.Wait()
		})
	}
}

func openLeader(b *testing.B) client.Client {
	network, members := memnet.New(), map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"}
	nodes := map[string]*raftlock.Node{}
	for name := range members {
		node, err := raftlock.Open(raftlock.Config{Name: name, InitialCluster: members, Storage: raftlock.NewMemoryStorage(), Transport: network.Transport(name)})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = node.Close() })
		nodes[name] = node
	}
	<-nodes["n1"].Ready()
	leader, _ := nodes["n1"].Leader()
	if nodes[leader] == nil {
		b.Fatal("the cluster has lost its leader")
	}
	return nodes[leader].Client()
}
