package embed

import (
	"context"
	"log"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/internal/testutil/testwait"
	"github.com/raftlock/raftlock/schedule"
)

// captureDefaultLog replaces slog.Default, so the test must not be parallel.
func captureDefaultLog(t *testing.T) *testlog.Buffer {
	text, before, out, flags := new(testlog.Buffer), slog.Default(), log.Writer(), log.Flags()
	slog.SetDefault(slog.New(slog.NewTextHandler(text, nil)))
	t.Cleanup(func() {
		slog.SetDefault(before)
		log.SetOutput(out)
		log.SetFlags(flags)
	})
	return text
}

func TestOrdinaryDayIsQuiet(t *testing.T) {
	testsize.FullOnly(t)
	if testing.Short() {
		t.Skip("waits in real time")
	}
	useCache(t)
	text, cfg := captureDefaultLog(t), onlyArbiter(newDatabase(t))
	cfg.LeaveTimeout = 0
	start := func() (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		ready, ended := make(chan struct{}), make(chan error)
		go func() {
			ended <- Run(ctx, cfg, func(ctx context.Context, m *Member) error {
				go func() {
					_ = client.Lead(ctx, m.Client(), "leader", func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil })
				}()
				go func() { <-m.Ready(); close(ready) }()
				return schedule.Run(ctx, m.Client(), "job", "@every 1m", func(context.Context, time.Time, int64) error { return nil })
			})
		}()
		<-ready
		return func() {
			if cancel(); <-ended != nil {
				t.Error("Run has failed")
			}
		}
	}
	running := []func(){start(), start(), start()}
	for range 3 {
		running = append(running, start())
		running[0]()
		running = running[1:]
	}
	for _, stop := range running {
		stop()
	}
	if text.String() != "" {
		t.Errorf("a start, a rollout and a stop have logged:\n%s", text)
	}
}

func TestFailuresReachTheDefaultLogger(t *testing.T) {
	member := startAll(t, Config{Name: "web-1", Standalone: true, DataDir: t.TempDir()})[0]
	remote, err := client.Dial(client.Config{Endpoints: []string{"127.0.0.1:1"}})
	if err != nil || remote.Close() != nil {
		t.Fatal(err)
	}
	text, ctx, c := captureDefaultLog(t), t.Context(), member.Client()
	job := func(context.Context, time.Time, int64) error { panic("nil map") }
	lead := func(context.Context, int64) error { return nil }
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	for name, call := range map[string]func(name string) error{
		"panics":         func(n string) error { return schedule.Run(ctx, c, n, "@every 1s", job) },
		"bad-expression": func(n string) error { return schedule.Run(ctx, c, n, "daily", job) },
		"closed-client":  func(n string) error { return schedule.Run(ctx, remote, n, "@daily", job) },
		"nil-client":     func(n string) error { return client.Lead(ctx, nil, n, lead) },
		"refused-ttl":    func(n string) error { return client.Lead(ctx, c, n, lead, client.WithTTL(1)) },
		"bad-election":   func(n string) error { return group.NewElection(c, n, group.WithID("")).Run(ctx, nil) },
		"bad-announce":   func(n string) error { return group.Announce(ctx, c, n, group.WithTTL(1)) },
		"bad-spread":     func(n string) error { return group.Spread(ctx, c, n, nil, nil) },
	} {
		calls.Go(func() { _ = call(name) })
		testwait.Until(t, time.Minute, 10*time.Millisecond, "a record of "+name, func() bool { return strings.Contains(text.String(), "="+name) })
	}
}
