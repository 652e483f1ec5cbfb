package testcluster_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// startSlowly has a pool whose goroutine ends only after a successful start, as in most services.
func startSlowly(ctx context.Context, p *testcluster.Process) error {
	closed := make(chan int)
	go forgotten(closed)
	for range 3 {
		if err := testcluster.Step(ctx); err != nil || ctx.Err() != nil {
			return err
		}
	}
	defer close(closed)
	return lead(ctx, p)
}

// migrateSlowly is like startSlowly, but its start has a lock and takes 20 s.
func migrateSlowly(ctx context.Context, p *testcluster.Process) error {
	closed := make(chan int)
	go forgotten(closed)
	_ = client.Do(ctx, p.Client(), "migration", oneStep, client.WithTTL(time.Second))
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(20 * time.Second):
	}
	defer close(closed)
	return lead(ctx, p)
}

// leakAfterKill leaks at the same line in each process that replaces another, whether it is killed or not.
func leakAfterKill(ctx context.Context, p *testcluster.Process) error {
	if p.Name() != "p1" && p.Name() != "p2" {
		go forgotten(make(chan int))
	}
	return lead(ctx, p)
}

// leakInFirstProcesses leaves no leak in the processes that last until the end.
func leakInFirstProcesses(ctx context.Context, p *testcluster.Process) error {
	if p.Name() == "p1" || p.Name() == "p2" || p.Name() == "p3" || p.Name() == "p4" {
		go forgotten(make(chan int))
	}
	return lead(ctx, p)
}

func TestReplacedProcessMayLeakOnlyUntilItWorks(t *testing.T) {
	out, _ := exploreInChild(t, "replaced_during_start", "default")
	wantOutput(t, out, `(?s)\APASS\n.*forgotten`)
	out, _ = exploreInChild(t, "leak_until_rollout", "default")
	wantOutput(t, out, "(?s)never end.*forgotten")
}

func TestLeakIsNamedIfStacksHideTheirLabels(t *testing.T) {
	out, _ := exploreInChild(t, "leak_beside_kills", "default")
	wantOutput(t, out, `never end:\n.*\{testcluster\.process: .*\n.*forgotten`)
	t.Setenv("GODEBUG", os.Getenv("GODEBUG")+",tracebacklabels=0")
	out, _ = exploreInChild(t, "leak_beside_kills", "default")
	wantOutput(t, out, `never end:\n.*\]:\n.*forgotten`)
}

// It runs in a child process, because the goroutines stay, and TestMain then lists them.
func TestProcessThatEndsDuringItsStartLeaksNothing(t *testing.T) {
	out, _ := exploreInChild(t, "ended_during_start", "default")
	wantOutput(t, out, `(?s)\APASS\n.*forgotten`)
	out, _ = exploreInChild(t, "leak_beside_kills", "default")
	if wantOutput(t, out, "(?s)never end.*forgotten"); strings.Count(out, "_test.forgotten(") > 2 {
		t.Errorf("want only the goroutines of the two processes that were not killed:\n%s", out)
	}
}
