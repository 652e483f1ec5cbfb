package client_test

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
