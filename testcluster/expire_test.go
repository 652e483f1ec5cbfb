package testcluster_test

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

func TestExpireInRealTime(t *testing.T) {
	c := testcluster.New(t, 3, testcluster.WithGRPC())
	c.RequireReleased()
	for _, cl := range []client.Client{c.Client(), c.Dial(c.ClientConfig()), c.Node(0).Client()} {
		err := client.Do(t.Context(), cl, "a", func(ctx context.Context, _ int64) error {
			if c.Expire("a"); !errors.Is(context.Cause(ctx), client.ErrLockLost) {
				t.Errorf("the work of %T has the cause %v", cl, context.Cause(ctx))
			}
			return nil
		})
		if !errors.Is(err, client.ErrLockLost) {
			t.Errorf("Do of %T returns %v", cl, err)
		}
	}
}

func TestExpireBreaksNoRuleOfTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		clustertest.Hold(t, c.Client(), "a", "a caller of Acquire")
		c.Expire("a")
		working := make(chan struct{})
		var holders sync.WaitGroup
		for range 5 {
			cl := c.Client()
			holders.Go(func() {
				err := client.Do(t.Context(), cl, "a", func(ctx context.Context, _ int64) error {
					working <- struct{}{}
					<-ctx.Done() // its release races with that of Expire
					return nil
				})
				if !errors.Is(err, client.ErrLockLost) {
					t.Error(err)
				}
			})
		}
		for range 5 {
			<-working
			c.Expire("a")
		}
		holders.Wait()
	})
}

// fatalRecorder also records Fatalf, which ends its goroutine.
type fatalRecorder struct{ *recorder }

func (r fatalRecorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

func TestExpireFailsTheTestIfNobodyHoldsTheLock(t *testing.T) {
	for _, name := range []string{"released", "unknown"} {
		synctest.Test(t, func(t *testing.T) {
			r := &recorder{TB: t}
			c := testcluster.New(fatalRecorder{r}, 1)
			clustertest.Give(t, c.Client(), clustertest.Hold(t, c.Client(), "released", "me"))
			var expiring sync.WaitGroup
			expiring.Go(func() { c.Expire(name) })
			expiring.Wait()
			r.end()
			r.wants(t, true, name, "nobody holds it")
		})
	}
}
