package instance

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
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

// The node's error cannot name a context that ends after the node has returned.
func TestCallThatIsCancelledAsItLosesItsLeaderSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := leaderFirst(newSite(t, "a").found("a"))[0]
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		loseLeaderOnce := func(cl client.Client, ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if ctx.Err() != nil {
				return cl.Acquire(ctx, req)
			}
			cancel()
			unknown := fmt.Errorf("%w: %w", client.ErrUnavailable, client.ErrOutcomeUnknown)
			return nil, client.NewClientError("Acquire", unknown, pb.ErrorCode_UNAVAILABLE, failure.OutcomeUnknown.Details())
		}
		req := &client.AcquireRequest{LockID: "orders", ClientID: "me", RequestID: "r", TTL: time.Minute, Wait: true}
		_, err := in.Client().(hostClient).send(ctx, hostCall{op: retry.Acquire, waits: true}, loseLeaderOnce, req)
		if !errors.Is(err, context.Canceled) || !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("the call returns %v", err)
		}
	})
}
