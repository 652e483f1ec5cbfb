package main

import (
	"context"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// prints waits until a command's output has a text.
func (f *fleet) prints(line, text string) {
	f.t.Helper()
	eventually(f.t, line+" prints "+text, func() bool { return strings.Contains(f.ends(line, 0, ""), text) })
}

func TestJobIsSteeredByTheCommand(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	f := newFleet(t, 1, nil)
	for _, verb := range []string{"run", "pause", "resume", "delete", "history"} {
		f.ends("job "+verb+" report", exit.Failed, "there is no job")
	}
	p := f.raftlock("cron", "report", "CRON_TZ=Asia/Tokyo 0 0 29 2 *", "--client-id", "web-1", "--", "sh", "-c", `[ $RAFTLOCK_DUE = 2020-02-29T00:00:00+09:00 ]`).start()
	f.prints("jobs", "(Asia/Tokyo)")
	f.ends("job pause report", 0, "")
	f.prints("jobs", "paused")
	f.ends("job run report --wait", exit.Failed, "on web-1: exit status 1")
	f.ends("job run report --wait --due 2020-02-28T15:00:00Z", 0, "")
	f.ends("job run report --due yesterday", 64, "--due")
	f.ends("job run report --due 9999-01-01T00:00:00Z", 64, "in the past")
	f.prints("job history report", "succeeded (manual)")
	f.prints("job history report --json", `"exit status 1"`)
	f.ends("job resume report", 0, "")
	f.prints("jobs --json", `"next"`)
	send(t, p.Process.Pid, syscall.SIGTERM)
	p.end()
	f.prints("job delete report", "may repeat its last due time")
	f.prints("jobs", "no jobs")
}

func TestJobNextNeedsNoCluster(t *testing.T) {
	if out := wantRun(t, 0, "JST", "job", "next", "0 9 * * Monday#1", "--time-zone", "Asia/Tokyo", "--count", "3"); strings.Count(out, "T09:00:00+09:00  Mon") != 3 {
		t.Errorf("it prints\n%s", out)
	}
	wantRun(t, 64, "0 0 1-7 * +SUN", "job", "next", "0 0 1-7 * */7")
	wantRun(t, 0, "use @every", "job", "next", "*/90 * * * *")
	wantRun(t, 64, "--seconds", "job", "next", "30 2 * * * *")
	wantRun(t, 0, ":02:30Z", "job", "next", "30 2 * * * *", "--seconds")
	wantRun(t, 64, "the hour", "job", "next", "0 25 * * *")
	wantRun(t, 64, "count", "job", "next", "@daily", "--count", "0")
}

func TestJobCommandsUnderAPolicy(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	var rights atomic.Pointer[access.Rights]
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) { return *rights.Load(), nil },
	})
	noError(t, err)
	t.Cleanup(func() { _ = m.Close() })
	f, own := &fleet{t: t, members: []*embed.Member{m}}, []string{"report*"}
	rights.Store(&access.Rights{Identity: "billing", Lock: own, Look: own})
	p := f.raftlock("cron", "report", "0 0 29 2 *", "--", "true").start()
	f.prints("jobs", "report")
	f.ends("job run report --wait", 0, "")
	f.ends("job pause report", 0, "")
	send(t, p.Process.Pid, syscall.SIGTERM)
	p.end()

	rights.Store(&access.Rights{Identity: "viewer", Look: own})
	for _, verb := range []string{"run", "pause", "resume", "delete"} {
		f.ends("job "+verb+" report", exit.Failed, "denied")
	}
	rights.Store(&access.Rights{Identity: "ops", Lock: own, Look: own})
	f.ends("job resume report", 0, "")
	f.ends("job delete report", exit.Failed, "force")
	f.prints("jobs --json", `"next"`) // it is whole, and not paused
	rights.Store(&access.Rights{Identity: "ops", Lock: own, Force: own})
	f.ends("job delete report", 0, "")
	f.prints("jobs", "no jobs")
}
