package embed_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/bootclock"
	"github.com/raftlock/raftlock/internal/consensus/loop"
)

func TestStandaloneCountsAGracefulStop(t *testing.T) {
	t.Parallel()
	if bootclock.Now() == (bootclock.Instant{}) {
		t.Skip("this system has no boot clock")
	}
	dir := t.TempDir()
	run := func(work func(context.Context, client.Client) error) error {
		return embed.Run(t.Context(), aloneConfig(dir, new(logBook)), func(ctx context.Context, m *embed.Member) error { return work(ctx, m.Client()) })
	}
	take := func(ctx context.Context, locks client.Client) error {
		_, err := locks.Acquire(ctx, &client.AcquireRequest{LockID: "import", ClientID: client.NewClientID(""), TTL: time.Hour})
		return err
	}
	once := func(ctx context.Context, locks client.Client) error {
		_, err := client.Once(ctx, locks, "report", 24*time.Hour, func(context.Context, int64) error { return nil })
		return err
	}
	if err := errors.Join(run(once), run(take)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		change func(*loop.Stop)
		want   error
	}{
		{"another boot", func(s *loop.Stop) { s.At = s.At.Add(-2 * time.Hour); s.At.Clock = "other" }, client.ErrLockHeld},
		{"another log", func(s *loop.Stop) { s.At = s.At.Add(-2 * time.Hour); s.Stamp-- }, client.ErrLockHeld},
		{"an earlier stop", func(s *loop.Stop) { s.At = s.At.Add(-2 * time.Hour); s.Index-- }, client.ErrLockHeld},
		{"another version", func(s *loop.Stop) { s.At = s.At.Add(-2 * time.Hour); s.Version++ }, client.ErrLockHeld},
		{"a part of the TTL", func(s *loop.Stop) { s.At = s.At.Add(-40 * time.Minute) }, client.ErrLockHeld},
		{"the rest", func(s *loop.Stop) { s.At = s.At.Add(-21 * time.Minute) }, nil},
		{"a year", func(s *loop.Stop) { s.At = s.At.Add(-365 * 24 * time.Hour) }, nil},
	} {
		rewriteStop(t, dir, c.change)
		if err := run(take); !errors.Is(err, c.want) {
			t.Errorf("after %s: got %v, want %v", c.name, err, c.want)
		}
	}
	err := run(func(ctx context.Context, locks client.Client) error {
		record, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "report:done"})
		if err == nil && record.OwnerID == "" {
			t.Error("the stop has ended a record, which no lock has needed")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func rewriteStop(t *testing.T, dir string, change func(*loop.Stop)) {
	t.Helper()
	var stop loop.Stop
	path := filepath.Join(dir, "raftlock-stop.json")
	data, err := os.ReadFile(path)
	if err = errors.Join(err, json.Unmarshal(data, &stop)); err != nil {
		t.Fatal(err)
	}
	change(&stop)
	data, err = json.Marshal(stop)
	if err = errors.Join(err, os.WriteFile(path, data, 0o600)); err != nil {
		t.Fatal(err)
	}
}
