package join

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// Each caller goes on soon after the election. An instance without a vote names the old leader for
// a little longer, and must not send a remote caller back there.
func TestSilentLeaderCostsOneElection(t *testing.T) {
	const moveWithin = 600 * time.Millisecond
	deployed(t, 5, func(t *testing.T, d *testcluster.Deployment) {
		defer mendAll(d)
		old := byRole(d)[leader]
		others := slices.DeleteFunc(d.Instances(), func(i *testcluster.Instance) bool { return i == old })
		clients := []client.Client{d.Dial(), d.Dial(), d.Dial()}
		for _, i := range others {
			clients = append(clients, i.Client())
		}
		var callers sync.WaitGroup
		paused, end := make([]time.Duration, len(clients)), time.Now().Add(5*time.Second)
		for n, locks := range clients {
			callers.Go(func() {
				for ; time.Now().Before(end); time.Sleep(time.Duration(50+n) * time.Millisecond) {
					begun := time.Now()
					if err := client.Do(t.Context(), locks, fmt.Sprint(n), func(context.Context, int64) error { return nil }); err != nil {
						t.Errorf("caller %d: %v", n, err)
					}
					if took := time.Since(begun); took > 50*time.Millisecond {
						paused[n] += took
					}
				}
			})
		}
		time.Sleep(time.Second)
		d.Pause(old)
		var election time.Duration
		for !slices.ContainsFunc(others, func(i *testcluster.Instance) bool { return i.Node() != nil && i.Node().IsLeader() }) {
			time.Sleep(10 * time.Millisecond)
			election += 10 * time.Millisecond
		}
		callers.Wait()
		if slices.Max(paused) > election+moveWithin {
			t.Errorf("the election took %v, and the callers paused for %v", election, paused)
		}
	})
}
