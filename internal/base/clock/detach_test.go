package clock

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestDetachedContextsKeepTheirValuesAndTheirTime(t *testing.T) {
	type key struct{}
	synctest.Test(t, func(t *testing.T) {
		var all sync.WaitGroup
		for _, c := range []Clock{{}, Clock{}.Shared(), NewWarp().Clock().Shared()} {
			for i, d := range []time.Duration{5 * time.Second, 5 * time.Second, 5 * time.Second, time.Second, time.Minute} {
				parent, end := context.WithCancel(context.WithValue(t.Context(), key{}, i))
				end()
				ctx, cancel := c.Detach(parent, d)
				child, stop := context.WithCancel(ctx)
				begun := time.Now()
				all.Go(func() {
					defer cancel()
					defer stop()
					<-child.Done()
					if took := time.Since(begun); took > d || took < d-d/detachShare || ctx.Value(key{}) != i || context.Cause(ctx) != context.DeadlineExceeded {
						t.Errorf("context %d of %v ends after %v, with %v and the value %v", i, d, took, context.Cause(ctx), ctx.Value(key{}))
					}
				})
				time.Sleep(7 * time.Millisecond)
			}
		}
		all.Wait()
	})
}
