package blackbox_test

import (
	"context"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

func TestTokenIsThatOfTheInnermostHold(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		if token, ok := client.Token(t.Context()); token != 0 || ok {
			t.Errorf("without a hold: %d, %v", token, ok)
		}
		locks := c.Client()
		outer := must[*client.Held](t)(client.Hold(t.Context(), locks, "outer"))
		defer outer.Release(t.Context())
		set := mutex.New(locks)
		defer set.Close(t.Context())

		var (
			ctx, inner context.Context
			stop       context.CancelFunc
			want       int64
		)
		work := func(held context.Context, token int64) error {
			inner, want = held, token
			stop()
			return nil
		}
		published := func(held context.Context) error {
			return work(held, must[*client.LockInfo](t)(locks.GetLockInfo(held, &client.GetLockInfoRequest{LockID: "a"})).Version)
		}
		for name, hold := range map[string]func() error{
			"Hold":        func() error { return work(outer.Context(), outer.Token()) },
			"Do":          func() error { return client.Do(ctx, locks, "a", work, client.And("b")) },
			"Lead":        func() error { return client.Lead(ctx, locks, "a", work) },
			"Once":        func() error { _, err := client.Once(ctx, locks, "a", time.Hour, work); return err },
			"DoWithLock":  func() error { return client.DoWithLock(ctx, locks, "a", "me", time.Minute, published) },
			"RunWithLock": func() error { return client.RunWithLock(ctx, locks, "a", "me", time.Minute, time.Second, published) },
			"mutex":       func() error { return set.Do(ctx, "mutex", work) },
			"Spread": func() error {
				return group.Spread(ctx, locks, "group", []string{"item"}, func(held context.Context, _ string, token int64) error { return work(held, token) })
			},
			"job": func() error {
				return schedule.Run(ctx, locks, "job", "@every 1s", func(held context.Context, _ time.Time, token int64) error { return work(held, token) })
			},
			"a handle of the program": func() error {
				original := client.NewLockHandleFunc
				defer func() { client.NewLockHandleFunc = original }()
				client.NewLockHandleFunc = func(c client.RaftLockClient, lockID, clientID string) (client.LockHandle, error) {
					handle, err := original(c, lockID, clientID)
					return struct{ client.LockHandle }{handle}, err
				}
				return client.DoWithLock(ctx, locks, "a", "me", time.Minute, published)
			},
		} {
			inner = t.Context()
			ctx, stop = context.WithCancel(outer.Context())
			err := hold()
			stop()
			if got, ok := client.Token(context.WithoutCancel(inner)); !ok || got != want {
				t.Errorf("%s: Token = %d, %v; want %d (the call returned %v)", name, got, ok, want, err)
			}
		}
	})
}
