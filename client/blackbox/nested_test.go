package blackbox_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/logname"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/testcluster"
)

type warnings struct{ atomic.Int32 }

func (w *warnings) Write(line []byte) (int, error) {
	w.Add(int32(bytes.Count(line, []byte("already holds"))))
	return len(line), nil
}

func TestNestedLockIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, logged := testcluster.New(t, 1, testcluster.WithGRPC()), new(warnings)
		cfg := c.ClientConfig()
		cfg.Logger = slog.New(slog.NewTextHandler(logged, nil))
		cl := struct{ client.Client }{c.Dial(cfg)}
		outer := must[*client.Held](t)(client.Hold(t.Context(), cl, "a", client.Shared()))
		defer outer.Release(t.Context())
		succeeds(t, client.Do(outer.Context(), cl, "between", func(ctx context.Context, _ int64) error {
			succeeds(t, client.Do(ctx, cl, "a", nothing, client.Shared()))
			for i, wait := range []client.HoldOption{client.NoWait(), client.WithWait(time.Second / 2), client.WithWait(time.Minute)} {
				if err := client.Do(ctx, cl, "a", nothing, wait); !errors.Is(err, client.ErrLockHeld) || !strings.Contains(err.Error(), "already holds") {
					t.Errorf("call %d: %v", i, err)
				}
				equal(t, "the warnings", int(logged.Load()), i)
			}
			return nil
		}))
		if err := client.Do(t.Context(), cl, "a", nothing, client.NoWait()); err == nil || strings.Contains(err.Error(), "already holds") {
			t.Errorf("a call with another context: %v", err)
		}
	})
}

func TestTaskThatHasOutlivedItsLockIsNotNested(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, logged := testcluster.New(t, 1, testcluster.WithGRPC()), new(warnings)
		cfg := c.ClientConfig()
		cfg.Logger = slog.New(slog.NewTextHandler(logged, nil))
		cl := c.Dial(cfg)
		outer := must[*client.Held](t)(client.Hold(t.Context(), cl, "a", client.Shared()))
		other := must[*client.Held](t)(client.Hold(t.Context(), cl, "a", client.Shared()))
		defer other.Release(t.Context())
		time.AfterFunc(time.Second/2, func() { succeeds(t, outer.Release(t.Context())) })
		piece, finish := other.Bind(t.Context()) // as under a kept mutex
		finish(nil)
		for _, work := range []context.Context{outer.Context(), piece} {
			err := client.Do(context.WithoutCancel(work), cl, "a", nothing, client.WithWait(3*time.Second))
			if !errors.Is(err, client.ErrLockHeld) || strings.Contains(err.Error(), "already holds") {
				t.Error(err)
			}
		}
		equal(t, "the warnings", int(logged.Load()), 0)
	})
}

func TestCallThatWaitsForItselfUntilTheLockIsLostIsNested(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		outer := must[*client.Held](t)(client.Hold(t.Context(), cl, "a", client.WithMaxHold(2*time.Second)))
		defer outer.Release(t.Context())
		if err := client.Do(outer.Context(), cl, "a", nothing); err == nil || !strings.Contains(err.Error(), "already holds") {
			t.Error(err)
		}
	})
}

func TestHandleThatAcquiresAgainIsToldThatItHasTheLock(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		first := must[client.LockHandle](t)(client.NewLockHandle(c.Client(), "a", "me"))
		second := must[client.LockHandle](t)(client.NewLockHandle(c.Client(), "a", "other"))
		defer first.Close(t.Context())
		defer second.Close(t.Context())
		says := func(err error, text string) {
			t.Helper()
			if !errors.Is(err, client.ErrLockHeld) || !strings.Contains(err.Error(), text) {
				t.Errorf("got %v, want %q", err, text)
			}
		}
		succeeds(t, first.Acquire(t.Context(), time.Minute, true))
		says(first.Acquire(t.Context(), time.Minute, true), "this handle already holds")
		says(second.Acquire(t.Context(), time.Minute, false), "another client")
		go second.Acquire(t.Context(), time.Minute, true)
		synctest.Wait()
		says(second.Acquire(t.Context(), time.Minute, false), "another Acquire of this handle")
	})
}

func TestRemoteClientNamesItsProcessInTheLog(t *testing.T) {
	host, _ := os.Hostname()
	for _, instance := range []string{"", "web-1"} {
		synctest.Test(t, func(t *testing.T) {
			cfg, log := testcluster.New(t, 1, testcluster.WithGRPC()).ClientConfig(), new(testlog.Buffer)
			cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
			if instance != "" { // an instance with Join dials with its own logger
				cfg.Logger = logname.With(cfg.Logger, instance)
			}
			locks := wrappers.Plain{Client: must[client.Client](t)(client.Dial(cfg))}
			defer locks.Close()
			_ = client.DoWithLock(t.Context(), locks, "a", "me", 2*time.Second, func(ctx context.Context) error {
				return client.Do(ctx, locks, "a", nothing)
			})
			time.Sleep(time.Second)
			wrappers.WantRecord(t, log, "not reentrant")
			wrappers.WantRecord(t, log, "lost a lock")
			wrappers.WantProcess(t, log, cmp.Or(instance, host))
		})
	}
}
