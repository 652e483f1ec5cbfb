package instance

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestCallsTellWhyThereIsNoCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := struct{ client.Client }{newSite(t, "a").start("a").Client()}
		work := func(context.Context, int64) error { return nil }
		for name, call := range map[string]func(context.Context) error{
			"Do": func(ctx context.Context) error { return client.Do(ctx, locks, "orders", work) },
			"Do, waiting": func(ctx context.Context) error {
				return client.Do(ctx, locks, "orders", work, client.WithWait(5*time.Second))
			},
			"Do, at once": func(ctx context.Context) error { return client.Do(ctx, locks, "orders", work, client.NoWait()) },
			"Lead":        func(ctx context.Context) error { return client.Lead(ctx, locks, "orders", work) },
		} {
			for _, limit := range []time.Duration{time.Second, 5 * time.Minute} {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				err := call(ctx)
				cancel()
				if err == nil || strings.Count(err.Error(), "no cluster was found") != 1 {
					t.Errorf("%s for %v returns %v", name, limit, err)
				}
			}
		}
	})
}

// Instances with empty disks cannot tell a first start from the loss of all disks.
func TestNoClusterMayAlsoBeALostOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "a")
		_, err := s.start("a").Backend().Health(s.within(time.Second), &client.HealthRequest{})
		for _, advice := range []string{"if this is the first start", "if all their disks are lost, restore a backup", "--pause"} {
			if err == nil || !strings.Contains(err.Error(), advice) {
				t.Errorf("the status lacks %q: %v", advice, err)
			}
		}
	})
}
