package integration_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

type lockedWork = func(context.Context, int64) error

// waysToHold run work under a lock. Some go on until ctx ends.
var waysToHold = map[string]func(ctx context.Context, cl client.Client, lock string, work lockedWork) error{
	"Do": func(ctx context.Context, cl client.Client, lock string, work lockedWork) error {
		return client.Do(ctx, cl, lock, work)
	},
	"And": func(ctx context.Context, cl client.Client, lock string, work lockedWork) error {
		return client.Do(ctx, cl, "0", work, client.And(lock, "z"))
	},
	"Hold": func(ctx context.Context, cl client.Client, lock string, work lockedWork) error {
		held, err := client.Hold(ctx, struct{ client.Client }{cl}, lock)
		if err != nil {
			return err
		}
		return errors.Join(work(held.Context(), held.Token()), held.Release(ctx))
	},
	"Lead": func(ctx context.Context, cl client.Client, lock string, work lockedWork) error {
		return client.Lead(ctx, cl, lock, work)
	},
	"Once": func(ctx context.Context, cl client.Client, lock string, work lockedWork) error {
		_, err := client.Once(ctx, cl, lock, time.Hour, work)
		return err
	},
	"RunWithLock": func(ctx context.Context, cl client.Client, lock string, work lockedWork) error {
		return client.RunWithLock(ctx, cl, lock, "me", time.Minute, time.Second, func(ctx context.Context) error { return work(ctx, 0) })
	},
	"DoWithLock": func(ctx context.Context, cl client.Client, lock string, work lockedWork) error {
		return client.DoWithLock(ctx, cl, lock, "me", time.Minute, func(ctx context.Context) error { return work(ctx, 0) })
	},
	"election": func(ctx context.Context, cl client.Client, lock string, work lockedWork) error {
		return group.NewElection(cl, lock).Run(ctx, work)
	},
	"mutex": func(ctx context.Context, cl client.Client, lock string, work lockedWork) error {
		set := mutex.New(cl, mutex.Keep(time.Minute))
		defer set.Close(ctx)
		return set.Do(ctx, lock, work)
	},
	"job": func(ctx context.Context, cl client.Client, lock string, work lockedWork) error {
		return schedule.Run(ctx, cl, lock, "@every 1s", func(ctx context.Context, _ time.Time, token int64) error { return work(ctx, token) })
	},
}

func TestExpireEndsEachKindOfWork(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		for way, run := range waysToHold {
			ctx, cancel := context.WithCancel(t.Context())
			working, finish := make(chan context.Context), make(chan struct{})
			var running sync.WaitGroup
			running.Go(func() {
				err := run(ctx, cl, way, func(work context.Context, _ int64) error {
					select {
					case working <- work:
					case <-finish:
					}
					<-finish // it ignores its context, so its release is not what frees the lock
					return nil
				})
				if !errors.Is(err, client.ErrLockLost) && !errors.Is(err, context.Canceled) {
					t.Errorf("%s returns %v", way, err)
				}
			})
			work := <-working
			old := look(t, c.Client(), way).Version
			c.Expire(way)
			if cause := context.Cause(work); !errors.Is(cause, client.ErrLockLost) {
				t.Errorf("the context of %s has the cause %v", way, cause)
			}
			err := client.Do(ctx, cl, way, func(_ context.Context, token int64) error {
				if token <= old {
					t.Errorf("after %s, token %d follows %d", way, token, old)
				}
				return nil
			}, client.NoWait())
			if err != nil {
				t.Errorf("after %s: %v", way, err)
			}
			cancel()
			close(finish)
			running.Wait()
		}
	})
}

func TestExpireEndsAllSharesBeforeTheNextHolderBegins(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		readers := []*client.Held{mustHold(t, cl, "a", client.Shared()), mustHold(t, c.Client(), "a", client.Shared())}
		other := mustHold(t, cl, "b")
		var writer sync.WaitGroup
		writer.Go(func() {
			wantNoError(t, client.Do(t.Context(), cl, "a", func(context.Context, int64) error {
				for _, r := range readers {
					wantIs(t, r.Err(), client.ErrLockLost)
				}
				return nil
			}))
		})
		time.Sleep(time.Second)
		c.Expire("a")
		writer.Wait()
		wantNoError(t, errors.Join(other.Err(), other.Release(t.Context())))
	})
}
