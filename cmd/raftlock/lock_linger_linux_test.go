package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// leavesATask exits with $1. Its task creates "alone" after that, and "finished" once "go" exists.
const leavesATask = `(until grep -q ') Z' /proc/$$/stat; do sleep 0.02; done; sleep 0.2; : >alone
until [ -e go ]; do sleep 0.02; done; : >finished) & exit $1`

// lingering returns when the command has exited, and its task still runs.
func (f *fleet) lingering(code string, args ...string) *program {
	p := f.raftlock(append(args, "--linger", "1h", "--", "sh", "-c", leavesATask, "sh", code)...)
	p.Dir = f.t.TempDir()
	p.start()
	eventually(f.t, "the task outlives the command", func() bool { return exists(filepath.Join(p.Dir, "alone")) })
	return p
}

// skipWarning is right if a busy machine has let a run of cron outlast a due time.
var skipWarning = regexp.MustCompile(`.*: skipped due times: .*\n`)

func TestLingerKeepsTheLockUntilBackgroundWorkFinishes(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for _, args := range [][]string{{"lock", "a"}, {"once", "b", "--every=1h"}, {"cron", "c", "@every 1s", "--drain=1h"}} {
		p := f.lingering("0", args...)
		if f.owner(args[1]) == "" {
			t.Errorf("%s has released the lock while the task runs", args[0])
		}
		if args[0] == "cron" {
			send(t, p.Process.Pid, unix.SIGTERM)
		}
		touch(t, filepath.Join(p.Dir, "go"))
		code := p.end()
		said := skipWarning.ReplaceAllString(p.err.String(), "")
		if code != 0 || said != "" || !exists(filepath.Join(p.Dir, "finished")) {
			t.Errorf("%s: the task must finish in silence; exit code %d: %s", args[0], code, &p.err)
		}
	}
}

func TestLingerExpiresWithAWarning(t *testing.T) {
	t.Parallel()
	const script = `sleep 100 >/dev/null 2>&1 & until grep -q sleep /proc/$!/comm; do :; done; printf %s $!; exit 3`
	f := newFleet(t, 1, nil)
	for _, line := range []string{"lock a --linger 0s", "once a --every 1h --linger 100ms"} {
		p := f.raftlock(append(strings.Fields(line), "--", "sh", "-c", script)...)
		if code := p.run(); code != 3 || exists("/proc/"+p.out.String()) {
			t.Errorf("%s: exit code %d, or process %s still runs", line, code, &p.out)
		}
		wantInOutput(t, p.err.String(), `warning: terminated .*"sleep" \(pid `+p.out.String()+`\).*--linger`)
	}
}

func TestLingerEndsAtASignal(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for sig, want := range map[unix.Signal]int{unix.SIGTERM: 3, unix.SIGQUIT: 3, unix.SIGINT: -1} { // the task ignores the last two
		p := f.lingering("3", "lock", "a")
		send(t, p.Process.Pid, sig)
		if code := p.end(); code != want || f.owner("a") != "" {
			t.Errorf("%v: exit code %d, holder %q: %s", sig, code, f.owner("a"), &p.err)
		}
	}
}

func TestLingerWarnsAfterAHandledSignal(t *testing.T) {
	t.Parallel()
	p := newFleet(t, 1, nil).raftlock("lock", "a", "--", "sh", "-c",
		`trap 'sleep 600 & exit 0' HUP; : >ready; while :; do sleep 0.02; done`)
	p.Dir = t.TempDir()
	p.start()
	eventually(t, "the script has its handler", func() bool { return exists(filepath.Join(p.Dir, "ready")) })
	send(t, p.Process.Pid, unix.SIGHUP)
	p.end()
	wantInOutput(t, p.err.String(), "warning: terminated")
}

func TestJobThatLeavesAProcessBehindFailsWithoutARepeat(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	f := newFleet(t, 1, nil)
	p := f.raftlock("once", "a", "--every=1h", "--linger=100ms", "--", "sh", "-c", "sleep 600 &")
	if code := p.run(); code != exit.Failed || f.ends("once a --every 1h -- echo again", 0, "") != "" {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
	wantInOutput(t, p.err.String(), "were terminated, but the job counts as done")
	if p = f.raftlock("once", "b", "--every=1h", "--linger=100ms", "--", "sh", "-c", "sleep 600 & exit 3"); p.run() != 3 || f.ends("once b --every 1h -- echo again", 0, "") != "again\n" {
		t.Errorf("a command that has failed counts as done: %s", &p.err)
	}

	p = f.cron(filepath.Join(t.TempDir(), "runs"), "sleep 600 &", "--linger=100ms")
	f.prints("jobs", "processes that the command left running")
	send(t, p.Process.Pid, unix.SIGTERM)
	if p.end(); strings.Contains(f.ends("jobs --json", 0, ""), `"last_success"`) {
		t.Errorf("cron has recorded a success: %s", &p.err)
	}
	wantInOutput(t, p.err.String(), "the due time was given up")
}

// A run that reached --max-hold would be retried.
func TestLingerEndsBeforeTheMaxHold(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	for _, c := range []struct{ script, maxHold, want string }{
		{"sleep 600 &", "8s", "processes that the command left running"}, // half of that must do to end them on a busy host
		{"sleep 0.2 &", "1m", "succeeded"},
	} {
		f := newFleet(t, 1, nil)
		file := filepath.Join(t.TempDir(), "runs")
		p := f.cron(file, c.script, "--linger=1h", "--max-hold", c.maxHold)
		awaitRuns(t, file, 1)
		f.prints("job history report", c.want)
		send(t, p.Process.Pid, unix.SIGTERM)
		p.end()
	}
}

func TestLingerEndsWithTheLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	p := f.lingering("0", "lock", "a", "--ttl", "12s")
	f.ends("release a --force", 0, "")
	if code := p.end(); code != exit.Lost {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

func TestLingerDoesNotDelayOtherExits(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for script, want := range map[string]int{
		"true":                      0,
		"sleep 600 & kill -KILL $$": 128 + 9,
		`setsid sh -c 'while [ -d "$PWD" ]; do sleep 0.1; done' >/dev/null 2>&1 &`: 0,
	} {
		p := f.raftlock("lock", "a", "--linger", "1h", "--", "sh", "-c", script)
		p.Dir = t.TempDir()
		if code := p.run(); code != want || p.err.Len() > 0 {
			t.Errorf("%s: exit code %d: %s", script, code, &p.err)
		}
		noError(t, os.Remove(p.Dir))
	}
}

func TestLingerEndsAtCtrlC(t *testing.T) {
	t.Parallel()
	// Fields 5 and 8 are the task's process group, and the one that has the terminal.
	term, _ := atPrompt(t, `(while set -- $(cat /proc/self/stat); [ $5 = $8 ]; do sleep 0.02; done; echo alone; sleep 600) &`)
	term.types("$RAFTLOCK lock a --linger 1h -- sh script\n")
	term.sees("alone")
	term.types("\x03")
	term.sees("terminated processes that the command left running")
}

func TestSignalWhileLingeringLeavesTheJobUndone(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	p := f.lingering("0", "once", "a", "--every=1h")
	send(t, p.Process.Pid, unix.SIGTERM)
	if code := p.end(); code != exit.Signal+int(unix.SIGTERM) || f.ends("once a --every 1h -- echo again", 0, "") != "again\n" {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

func TestSignalBeforeLingeringLeavesTheJobUndone(t *testing.T) {
	t.Parallel()
	p := newFleet(t, 1, nil).raftlock("once", "a", "--every=1h", "--", "sh", "-c",
		`trap 'sleep 600 & exit 0' TERM; : >ready; while :; do sleep 0.02; done`)
	p.Dir = t.TempDir()
	p.start()
	eventually(t, "the script has its handler", func() bool { return exists(filepath.Join(p.Dir, "ready")) })
	send(t, p.Process.Pid, unix.SIGTERM)
	p.end()
	wantInOutput(t, p.err.String(), "does not count as done")
}

// The work ignores SIGTERM, has lost its parent and its environment, and no renewal has shown it to the watchdog.
func TestWorkInAnotherGroupOrSessionEndsWithItsLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for i, c := range []struct {
		args, detach, then string
		signal             unix.Signal // for raftlock
	}{
		{"lock a", "timeout 600", ": >ready; sleep 600", unix.SIGKILL},
		{"lock b", "setsid", ": >ready; sleep 600", unix.SIGKILL},
		{"once c --every=1h", "setsid", ": >ready; sleep 600", unix.SIGKILL},
		{"lock d", "setsid", ": >ready; sleep 600", unix.SIGTERM},
		{"lock e", "setsid", "trap 'exit 0' TERM; : >ready; while :; do sleep 0.02; done", unix.SIGTERM},
		{"lock f", "setsid", "kill -KILL $$", 0},
		{"lock g", "setsid", "sleep 600 &", 0},
		{"lock h", "timeout 600", "exit 0", 0},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			script := `(env -i "PATH=$PATH" ` + c.detach + ` sh -c 'trap "" TERM; echo $$ >pid; exec sleep 600' >/dev/null 2>&1 &)
until [ -s pid ]; do sleep 0.02; done
` + c.then
			p := f.raftlock(append(strings.Fields(c.args), "--ttl=1h", "--kill-after=100ms", "--linger=100ms", "--", "sh", "-c", script)...)
			p.Dir = t.TempDir()
			p.start()
			if c.signal != 0 {
				eventually(t, "the script is ready", func() bool { return exists(filepath.Join(p.Dir, "ready")) })
				send(t, p.Process.Pid, c.signal)
			}
			p.end()
			pid, err := os.ReadFile(filepath.Join(p.Dir, "pid"))
			noError(t, err)
			eventually(t, "the work has ended", func() bool {
				stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/stat")
				return err != nil || strings.Contains(string(stat), ") Z ")
			})
		})
	}
}
