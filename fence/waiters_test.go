package fence

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitersOccupyFewConnections(t *testing.T) {
	for _, c := range []struct{ pool, want int }{{0, 6}, {1, 0}, {2, 1}, {9, 4}} {
		synctest.Test(t, func(t *testing.T) {
			w, free := newWaiters(), make(chan struct{})
			var blocked atomic.Int64
			attempt := func(block bool) error {
				if block {
					blocked.Add(1)
					<-free
				}
				select {
				case <-free:
					return nil
				default:
					return errBusy
				}
			}
			var all sync.WaitGroup
			for i := range 30 {
				all.Go(func() {
					if err := w.do(t.Context(), fmt.Sprint(i%6), c.pool, attempt); err != nil {
						t.Error(err)
					}
				})
			}
			time.Sleep(time.Minute)
			if got := int(blocked.Load()); got != c.want {
				t.Errorf("six names occupy %d connections of a pool of %d, want %d", got, c.pool, c.want)
			}
			close(free)
			all.Wait()
			if len(w.queues) != 0 || w.blocking != 0 {
				t.Errorf("%d queues and %d reservations are left", len(w.queues), w.blocking)
			}
		})
	}
}

func TestWaitersPollWhileAnAbandonedSessionMayWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWaiters()
		abandon := func(ctx context.Context, name string) {
			err := w.do(ctx, name, 0, func(bool) error { <-ctx.Done(); return ctx.Err() })
			if !errors.Is(err, ctx.Err()) {
				t.Errorf("got %v", err)
			}
		}
		wantBlock := func(name string, want bool) {
			t.Helper()
			_ = w.do(t.Context(), name, 0, func(block bool) error {
				if block != want {
					t.Errorf("%s: block is %v", name, block)
				}
				return nil
			})
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		abandon(ctx, "cancelled")
		time.Sleep(50 * time.Second)
		wantBlock("cancelled", false)
		wantBlock("other", true)
		time.Sleep(time.Minute)
		wantBlock("cancelled", true)

		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		abandon(ctx, "late")
		wantBlock("late", false)
		time.Sleep(time.Second)
		wantBlock("late", true)
		if len(w.abandoned) != 1 {
			t.Errorf("expired names are kept: %v", w.abandoned)
		}
	})
}
