package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// cron runs the job "report" each second. Its command adds its due time to file, and then runs script.
func (f *fleet) cron(file, script string, flags ...string) *program {
	command := []string{"--", "sh", "-c", `echo $RAFTLOCK_DUE >>"$0"; ` + script, file}
	return f.raftlock(slices.Concat([]string{"cron", "report", "@every 1s"}, flags, command)...).start()
}

func awaitRuns(t *testing.T, file string, n int) (dueTimes []string) {
	t.Helper()
	eventually(t, "the job runs", func() bool {
		text, _ := os.ReadFile(file) // the first run creates it
		dueTimes = strings.Fields(string(text))
		return len(dueTimes) >= n
	})
	return dueTimes
}

func TestCronHandsItsRunOverAtASignal(t *testing.T) {
	t.Parallel()
	f, file := newFleet(t, 1, nil), filepath.Join(t.TempDir(), "runs")
	first := f.cron(file, "exec sleep 600", "--client-id", "web-1", "--drain", "0")
	awaitRuns(t, file, 1)
	if out := f.ends("jobs", 0, ""); !strings.Contains(out, "report  @every 1s (UTC)  web-1") {
		t.Errorf("jobs prints\n%s", out)
	}
	f.cron(file, "")
	send(t, first.Process.Pid, unix.SIGTERM)
	if code := first.end(); code != 0 {
		t.Errorf("exit code %d: %s", code, &first.err)
	}
	if due := awaitRuns(t, file, 3); due[0] != due[1] || due[1] >= due[2] {
		t.Errorf("the due times are %v", due)
	}
	if out := f.ends("jobs rep* --json", 0, ""); !strings.Contains(out, `"last_success"`) || strings.Contains(out, `"last_error"`) {
		t.Errorf("jobs prints\n%s", out)
	}
}

func TestCronLeavesNoZombies(t *testing.T) {
	t.Parallel()
	f, file := newFleet(t, 1, nil), filepath.Join(t.TempDir(), "runs")
	// The first run's daemon ends when a later run has begun.
	f.cron(file, `[ -e "$0.pid" ] && exit; setsid sh -c 'echo $$ >"$0.pid"; until [ $(wc -l <"$0") -gt 1 ]; do sleep 0.1; done' "$0" &`, "--linger", "1m")
	awaitRuns(t, file, 2)
	pid := awaitRuns(t, file+".pid", 1)[0]
	eventually(t, "the daemon is reaped", func() bool {
		_, err := os.Stat("/proc/" + pid)
		return os.IsNotExist(err)
	})
}

func TestCronDrains(t *testing.T) {
	t.Parallel()
	f, file := newFleet(t, 1, nil), filepath.Join(t.TempDir(), "runs")
	p := f.cron(file, `until [ -e "$0.end" ]; do sleep 0.1; done`)
	awaitRuns(t, file, 1)
	send(t, p.Process.Pid, unix.SIGTERM)
	f.ends("job delete report", 75, "is running")
	touch(t, file+".end")
	if code, out := p.end(), f.ends("job history report", 0, ""); code != 0 || !strings.Contains(out, "succeeded") || strings.Contains(out, "interrupted") {
		t.Errorf("exit code %d: %s\nthe history is\n%s", code, &p.err, out)
	}
}

// systemd signals all processes of a service by default.
func TestCronRecordsNoSuccessAfterASignalToAll(t *testing.T) {
	t.Parallel()
	f, file := newFleet(t, 1, nil), filepath.Join(t.TempDir(), "runs")
	p := f.cron(file, `trap "exit 0" TERM; echo $$ >>"$0"; while :; do sleep 0.1; done`)
	awaitRuns(t, file, 2)
	sendToEach(unitOf(p.Process.Pid), unix.SIGTERM)
	if code, out := p.end(), f.ends("job history report", 0, ""); code != 0 || !strings.Contains(out, "KillMode") {
		t.Errorf("exit code %d: %s\nthe history is\n%s", code, &p.err, out)
	}
}

func TestCronGivesUp(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--max-attempts=1", "--permanent-exit-code=3"} {
		f := newFleet(t, 1, nil)
		p := f.cron(filepath.Join(t.TempDir(), "runs"), "exit 3", flag)
		f.prints("jobs", "exit status 3 (gave up ")
		send(t, p.Process.Pid, unix.SIGTERM)
		if p.end(); !strings.Contains(p.err.String(), "given up") {
			t.Errorf("with %s, it says %s", flag, &p.err)
		}
	}
}

func TestCronGoesOnAfterAFailure(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	for _, c := range []struct{ script, maxHold, want string }{
		{"exit 3", "0", "exit status 3"},
		{"exec sleep 600", "2s", "longest time allowed"},
	} {
		f, file := newFleet(t, 1, nil), filepath.Join(t.TempDir(), "runs")
		p := f.cron(file, c.script, "--max-hold", c.maxHold)
		awaitRuns(t, file, 2)
		send(t, p.Process.Pid, unix.SIGTERM)
		if code, out := p.end(), f.ends("jobs", 0, ""); code != 0 || !strings.Contains(out, c.want) || !strings.Contains(p.err.String(), c.want) {
			t.Errorf("exit code %d: %s\njobs prints\n%s", code, &p.err, out)
		}
	}
}

func TestCronRefusesBadInput(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for args, says := range map[string]string{
		"0 2 * * *": "in quotes", "@often": "five fields", "@daily --time-zone Mars": "--time-zone",
		"@daily --catch-up some": "--catch-up", "@daily --max-hold -1s": "--max-hold", "@daily --priority 9999": "priority",
		"@daily --drain -1s": "--drain", "@daily --max-attempts -1": "--max-attempts", "@daily --permanent-exit-code 0": "1 to 255",
	} {
		f.ends("cron report "+args+" -- true", 64, says)
	}
	if out := f.ends("jobs", 0, ""); out != "no jobs\n" {
		t.Errorf("jobs prints\n%s", out)
	}
}

func TestCronUnderAPolicy(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "billing", Lock: []string{"report*", "hidden*"}, Look: []string{"report*"}}, nil
		},
	})
	noError(t, err)
	t.Cleanup(func() { _ = m.Close() })
	f, file := &fleet{t: t, members: []*embed.Member{m}}, filepath.Join(t.TempDir(), "runs")
	f.ends("cron hidden @daily -- true", exit.Failed, `allow "look"`)
	f.ends("cron other @daily -- true", exit.Failed, "denied")
	f.cron(file, "")
	awaitRuns(t, file, 2)
	if out := f.ends("ls report:job:*", 0, ""); strings.Count(out, ":done") > 2 {
		t.Errorf("old records stay:\n%s", out)
	}
}

func TestCronWarnsOfSkippedDueTimes(t *testing.T) {
	t.Parallel()
	f, file := newFleet(t, 1, nil), filepath.Join(t.TempDir(), "runs")
	p := f.cron(file, "sleep 2.1")
	awaitRuns(t, file, 2)
	send(t, p.Process.Pid, unix.SIGTERM)
	if p.end(); !strings.Contains(p.err.String(), "the job report: skipped due times") {
		t.Errorf("cron says:\n%s", p.err.String())
	}
}
