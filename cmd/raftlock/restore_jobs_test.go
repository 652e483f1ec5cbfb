package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/schedule"
)

func TestRestoreListsDueJobsAndTheyCanBeSkippedInThePause(t *testing.T) {
	t.Parallel()
	start := func(dir string) *embed.Member {
		m, err := embed.Start(t.Context(), embed.Config{Name: "n1", DataDir: dir, Standalone: true, ListenClient: "127.0.0.1:0"})
		noError(t, err)
		t.Cleanup(func() { _ = m.Close() })
		return m
	}
	dir, restored, file := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "backup")
	old, past, future := start(dir), time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	for name, r := range map[string]jobrecord.Record{
		"missed": {State: jobrecord.Done, Next: past}, "paused": {State: jobrecord.Done, Next: past},
		"idle": {State: jobrecord.Done, Next: future}, "asked": {State: jobrecord.Done, Next: future}, "begun": {State: jobrecord.Started, Next: future},
	} {
		r.Due = past.Add(-time.Hour)
		_, err := old.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: jobrecord.NewLock(name), ClientID: "schedule", TTL: time.Hour, Metadata: r.Metadata()})
		noError(t, err)
	}
	noError(t, schedule.Pause(t.Context(), old.Client(), "paused"))
	_, err := schedule.Trigger(t.Context(), old.Client(), "asked", time.Time{})
	noError(t, err)
	noError(t, old.Close())

	wantRun(t, 0, "", "backup", "--data-dir", dir, file)
	out := wantRun(t, 0, "", "restore", "--from", file, "--name", "n1", "--data-dir", restored, "--pause", "1h")
	if !strings.Contains(out, "--skip-missed NAME` during the recovery pause:\n  \"begun\"\n  \"missed\"\nWARNING") ||
		!strings.Contains(out, "ends:\n  \"asked\"\n") || strings.Count(out, "\n  \"") != 3 {
		t.Errorf("restore says:\n%s", out)
	}
	f := &fleet{t: t, members: []*embed.Member{start(restored)}}
	wantRun(t, 0, "", "job", "resume", "missed", "--skip-missed", "--endpoints", f.endpoints())
	res, err := f.members[0].Client().GetLocks(t.Context(), &client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: jobrecord.ControlPattern("missed")}})
	if noError(t, err); len(res.Locks) != 1 || res.Locks[0].Metadata["skipped"] == "" {
		t.Errorf("the controls are %+v", res.Locks)
	}
}
