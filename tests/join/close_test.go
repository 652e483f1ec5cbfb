package join

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

type lockedWork = func(context.Context, int64) error

// Each runs work under the lock "active".
var waysToWork = map[string]func(context.Context, client.Client, lockedWork) error{
	"Lead": func(ctx context.Context, c client.Client, fn lockedWork) error {
		return client.Lead(ctx, c, "active", fn)
	},
	"Do": func(ctx context.Context, c client.Client, fn lockedWork) error {
		return client.Do(ctx, c, "active", fn)
	},
	"RunWithLock": func(ctx context.Context, c client.Client, fn lockedWork) error {
		return client.RunWithLock(ctx, c, "active", "me", 30*time.Second, 10*time.Second, func(ctx context.Context) error { return fn(ctx, 0) })
	},
}

func nonMember(d *testcluster.Deployment) *testcluster.Instance {
	d.Settle()
	for _, i := range d.Instances() {
		if i.Role() == "client" {
			return i
		}
	}
	return nil
}

func tryActive(t *testing.T, d *testcluster.Deployment) error {
	return client.Do(t.Context(), d.Instances()[0].Client(), "active", func(context.Context, int64) error { return nil }, client.NoWait())
}

func TestCloseWaitsForWorkThatWasToldToStop(t *testing.T) {
	for name, run := range waysToWork {
		t.Run(name, func(t *testing.T) {
			deployed(t, 4, func(t *testing.T, d *testcluster.Deployment) {
				for _, closing := range []*testcluster.Instance{nonMember(d), d.Settle()[0]} {
					ctx, stop := context.WithCancel(t.Context())
					go run(ctx, closing.Client(), func(ctx context.Context, _ int64) error {
						<-ctx.Done()
						time.Sleep(2 * time.Second)
						return nil
					})
					time.Sleep(time.Second)
					stop()
					d.Stop(closing)
					check(t, tryActive(t, d))
					d.Start("")
					d.Settle()
				}
			})
		})
	}
}

func TestCloseFreesNoLockWhoseWorkGoesOn(t *testing.T) {
	for told, takes := range map[bool]time.Duration{false: 3 * time.Second, true: 20 * time.Second} {
		deployed(t, 4, func(t *testing.T, d *testcluster.Deployment) {
			closing, hangs := nonMember(d), make(chan struct{})
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			defer close(hangs)
			go client.Do(ctx, closing.Client(), "active", func(context.Context, int64) error { <-hangs; return nil })
			time.Sleep(time.Second)
			if told {
				stop()
			}
			begun := time.Now()
			if d.Stop(closing); time.Since(begun) > takes+time.Second/2 {
				t.Errorf("told to stop: %v; Close took %v", told, time.Since(begun))
			}
			if err := tryActive(t, d); !errors.Is(err, client.ErrLockHeld) {
				t.Errorf("told to stop: %v; another instance got %v", told, err)
			}
		})
	}
}

func TestCloseWaitsForAReleaseUnderWay(t *testing.T) {
	deployed(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		closing := nonMember(d)
		held, err := client.Hold(t.Context(), closing.Client(), "active")
		check(t, err)
		for _, voter := range d.Settle() {
			d.DelayDisk(voter, 100*time.Millisecond, 0)
		}
		released := make(chan error)
		go func() { released <- held.Release(t.Context()) }()
		time.Sleep(time.Millisecond)
		d.Stop(closing)
		check(t, <-released)
	})
}
