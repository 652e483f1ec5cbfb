package lockservice_test

import (
	"context"
	"testing"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

// A client that has waited reads how long its grant lasts. Acquires can use up the allowance
// for that read, but not the one for renewals.
func TestWaiterKeepsItsGrantWhileItsIdentityIsRateLimited(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "ada", Lock: []string{"*"}, Limits: access.Limits{CallsPerSecond: 10}}, nil
		}, nil)
		p.serve(true)
		ctx, waiter, other := t.Context(), p.dial(client.StreamOn), p.dial(client.StreamOff)
		first, err := other.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "other"})
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() {
			done <- client.Do(ctx, waiter, "a", func(context.Context, int64) error {
				time.Sleep(5 * time.Second)
				return nil
			}, client.WithTTL(2*time.Second))
		}()
		time.Sleep(3 * time.Second) // longer than the TTL
		for range 20 {
			res, _ := other.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "third"})
			if code := res.Error.Code; code != pb.ErrorCode_LOCK_HELD && code != pb.ErrorCode_RATE_LIMITED {
				t.Fatalf("a try ends with %v", code)
			}
		}
		if _, err := other.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "other", Version: first.Lock.Version}); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
