package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// tool notes the number of each signal in the file heard, and goes on until the file go exists.
const tool = `for n in 1 2 3 10 12 14 15 35; do trap "echo $n >>heard" $n; done
echo $$ >pid; : >ready; until [ -e go ] || [ ! -e tool ]; do sleep 0.02; done; : >saved`

// workplace is the directory of a program that runs tool.
type workplace struct {
	*program
	t *testing.T
}

// startWithTool returns when the file ready exists. The program's messages go to the file log.
func startWithTool(t *testing.T, p *program) workplace {
	p.Dir, p.SysProcAttr = t.TempDir(), &unix.SysProcAttr{Setsid: true}
	noError(t, os.WriteFile(filepath.Join(p.Dir, "tool"), []byte(tool), 0o600))
	log, err := os.Create(filepath.Join(p.Dir, "log"))
	noError(t, err)
	defer log.Close()
	p.Stdout, p.Stderr = log, log
	w := workplace{p.start(), t}
	w.awaits("ready", "")
	return w
}

func (w workplace) read(file string) string {
	text, _ := os.ReadFile(filepath.Join(w.Dir, file)) // it may not be there yet
	return strings.TrimSpace(string(text))
}

func (w workplace) has(file string) bool { return exists(filepath.Join(w.Dir, file)) }

func (w workplace) awaits(file, text string) {
	w.t.Helper()
	eventually(w.t, fmt.Sprintf("%s has %q", file, text), func() bool { return w.has(file) && strings.Contains(w.read(file), text) })
}

// status is what a shell would put into $?.
func (w workplace) status() int {
	if code := w.end(); code >= 0 {
		return code
	}
	return exit.Signal + int(w.ProcessState.Sys().(syscall.WaitStatus).Signal())
}

// Each signal has the same effect with and without raftlock, but raftlock leaves no process behind.
func TestSignalsWithAndWithoutRaftlock(t *testing.T) {
	t.Parallel()
	const trap = `trap ': >trapped' $0; `
	const awaitTrap = `; until [ -e trapped ]; do sleep 0.02; done; exit 7`
	f := newFleet(t, 1, nil)
	for _, c := range []signalledProgram{
		{name: "plain command", script: `: >ready; exec sleep 600`},
		{name: "script", script: `sh tool; exit 7`, hasTool: true},
		{name: "script with a trap", script: trap + `sh tool` + awaitTrap, hasTool: true, survives: true},
		{name: "worker with children", script: trap + `env --default-signal sh tool & wait; wait` + awaitTrap, hasTool: true, survives: true, answers: true},
	} {
		all := []unix.Signal{unix.SIGTERM, unix.SIGHUP, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM, 35, unix.SIGINT, unix.SIGQUIT}
		for _, sig := range testsize.Less([]unix.Signal{unix.SIGTERM, unix.SIGINT}, all) {
			for _, locked := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%v/locked=%t", c.name, sig, locked), func(t *testing.T) {
					t.Parallel()
					command := []string{"env", "--default-signal", "sh", "-c", "ulimit -c 0; " + c.script, fmt.Sprint(int(sig))}
					p := newProgram(t, f.endpoints(), append([]string{"lock", t.Name(), "--ttl=1h", "--"}, command...))
					if !locked {
						p.Path, p.Args = "/usr/bin/env", command
					}
					c.check(startWithTool(t, p), sig, locked)
				})
			}
		}
	}
}

type signalledProgram struct {
	name, script string
	hasTool      bool
	survives     bool // it handles the signal, and exits with 7 after its tool
	answers      bool // it does so while the tool runs
}

func (c signalledProgram) check(w workplace, sig unix.Signal, locked bool) {
	target, heard, status := w.Process.Pid, "", exit.Signal+int(sig)
	switch isKey := sig == unix.SIGINT || sig == unix.SIGQUIT; {
	case isKey && c.hasTool: // a terminal sends it to the group
		target, heard = -target, fmt.Sprint(int(sig))
	case c.hasTool && !c.survives && locked:
		heard = fmt.Sprint(int(unix.SIGTERM))
	}
	send(w.t, target, sig)
	if c.survives {
		status = 7
	}
	if c.answers {
		w.awaits("trapped", "")
	}
	if heard != "" {
		w.awaits("heard", heard)
	}
	touch(w.t, filepath.Join(w.Dir, "go"))
	if got := w.status(); got != status {
		w.t.Errorf("the status is %d, want %d: %s", got, status, w.read("log"))
	}
	if c.hasTool && !locked {
		w.awaits("saved", "")
	}
	finished := w.has("saved") == c.hasTool || strings.Contains(w.read("log"), "warning: killed") && sig != unix.SIGTERM // a crash leaves only 5 s
	if got := w.read("heard"); got != heard || !finished {
		w.t.Errorf("the tool has heard %q, want %q; it has finished: %t: %s", got, heard, w.has("saved"), w.read("log"))
	}
}

// stoppers run a command under the lock NAME, and pass a SIGTERM on at once.
var stoppers = map[string][]string{"lock": {}, "once": {"--every=1h"}, "cron": {"@every 1s", "--drain=0"}}

func (f *fleet) stopping(t *testing.T, kind, script string, flags ...string) workplace {
	args := slices.Concat([]string{kind, t.Name()}, stoppers[kind], flags, []string{"--", "sh", "-c", script})
	w := startWithTool(t, newProgram(t, f.endpoints(), args))
	send(t, w.Process.Pid, unix.SIGTERM)
	return w
}

func TestToolOfAScriptStopsUnderTheLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for kind := range stoppers {
		for name, c := range map[string]struct {
			flag string
			then func(workplace)
		}{
			"finishes":      {"--ttl=1h", func(w workplace) { touch(w.t, filepath.Join(w.Dir, "go")) }},
			"kill-after":    {"--kill-after=300ms", nil},
			"second signal": {"--ttl=12s", func(w workplace) { send(w.t, w.Process.Pid, unix.SIGTERM) }},
			"lost lock":     {"--ttl=12s", func(w workplace) { f.ends("release --force "+w.t.Name(), 0, "") }},
		} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				if kind != "lock" {
					testsize.FullOnly(t)
				}
				t.Parallel()
				w := f.stopping(t, kind, "sh tool; exit 0", c.flag)
				named := `"sh" (pid ` + w.read("pid") + ")"
				if c.then != nil {
					w.awaits("log", "keeping the lock and waiting for ")
					if w.awaits("heard", "15"); f.owner(t.Name()) == "" || !strings.Contains(w.read("log"), named) {
						t.Errorf("the holder is %q: %s", f.owner(t.Name()), w.read("log"))
					}
					c.then(w)
				}
				w.end()
				_, killed, _ := strings.Cut(w.read("log"), "warning: killed ")
				if finishes := name == "finishes"; w.has("saved") != finishes || strings.Contains(killed, named) == finishes {
					t.Errorf("the tool has finished: %t: %s", w.has("saved"), w.read("log"))
				}
				if exists("/proc/"+w.read("pid")) || f.owner(t.Name()) != "" {
					t.Errorf("the tool still runs, or %q holds the lock", f.owner(t.Name()))
				}
			})
		}
	}
}

// A worker that exits with 0 after SIGTERM may have stopped halfway.
func TestWorkerFinishesItsTaskInEachCommand(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for kind, want := range map[string]int{"lock": 0, "once": exit.Signal + int(unix.SIGTERM), "cron": 0} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			w := f.stopping(t, kind, `trap ': >trapped' TERM; sh tool & wait; wait; exit 0`)
			w.awaits("trapped", "")
			touch(t, filepath.Join(w.Dir, "go"))
			if code := w.end(); code != want || w.has("heard") || !w.has("saved") {
				t.Errorf("exit code %d; the task has heard %q: %s", code, w.read("heard"), w.read("log"))
			}
			if kind == "cron" && strings.Contains(f.ends("job history "+t.Name(), 0, ""), "succeeded") {
				t.Error("the run counts as done")
			}
		})
	}
}

// The worker is a copy of the shell, so that it does not count as one.
func TestWorkerOfAScriptFinishesItsTask(t *testing.T) {
	t.Parallel()
	const worker = `cp /bin/sh worker; ./worker -c 'trap ": >trapped" TERM; sh tool & until [ -e quit -o -e saved -o ! -e tool ]; do sleep 0.02; done'; exit 0`
	f := newFleet(t, 1, nil)
	for name, heard := range map[string]string{"waits": "", "quits": "15"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := f.stopping(t, "lock", worker, "--ttl=1h")
			w.awaits("trapped", "")
			if w.awaits("log", "waiting for"); name == "quits" {
				touch(t, filepath.Join(w.Dir, "quit"))
				w.awaits("heard", heard)
			}
			touch(t, filepath.Join(w.Dir, "go"))
			if w.end(); w.read("heard") != heard || !w.has("saved") {
				t.Errorf("the task has heard %q: %s", w.read("heard"), w.read("log"))
			}
		})
	}
}

// The inner script handles its signal only after its tool has ended.
func TestToolOfAnInnerScriptIsToldToStop(t *testing.T) {
	t.Parallel()
	w := newFleet(t, 1, nil).stopping(t, "lock", `sh -c 'trap : TERM; sh tool; exit 0'; exit 0`, "--ttl=1h")
	w.awaits("heard", "15")
	touch(t, filepath.Join(w.Dir, "go"))
	w.end()
}

func TestCronEndsACommandThatIgnoresItsStop(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	f := newFleet(t, 1, nil)
	for name, flag := range map[string]string{"kill-after": "--kill-after=300ms", "at once": "--kill-after=0", "second signal": "--ttl=12s"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := f.stopping(t, "cron", "exec sh tool", flag)
			if name == "second signal" {
				w.awaits("heard", "15")
				eventually(t, "a signal is no echo of the first", func() bool {
					_ = w.Process.Signal(unix.SIGTERM) // it may have ended
					return strings.Contains(w.read("log"), "warning: killed") || w.ended()
				})
			}
			w.end()
			wantInOutput(t, w.read("log"), `warning: killed .*\(pid `+w.read("pid"))
		})
	}
}

// atPromptWithTool runs script under a lock, at an interactive shell.
func atPromptWithTool(t *testing.T, script, line string) (*terminal, workplace) {
	term, dir := atPrompt(t, script)
	noError(t, os.WriteFile(filepath.Join(dir, "tool"), []byte(tool), 0o600))
	w := workplace{newProgram(t, "", nil), t}
	w.Dir = dir
	term.types(line + "\n")
	w.awaits("ready", "")
	return term, w
}

// The tool has the terminal, so only it and its script hear the first ^C.
func TestToolOfAScriptStopsAfterCtrlC(t *testing.T) {
	t.Parallel()
	term, w := atPromptWithTool(t, `env --default-signal sh tool & sleep 600 & wait`, "$RAFTLOCK lock a --ttl 12s -- sh script")
	term.types(ctrlC)
	term.sees("keeping the lock and waiting for")
	if heard := w.read("heard"); heard != "2" {
		t.Errorf("the tool has heard %q", heard)
	}
	term.types(ctrlC)
	term.sees("warning: killed")
}

// A SIGHUP is a reload while the terminal is there, and reaches everything when that hangs up.
func TestHangupReachesTheChildrenOfAWorker(t *testing.T) {
	t.Parallel()
	term, p := newTerminal(t), newFleet(t, 1, nil).raftlock("lock", "a", "--ttl=1h", "--", "env", "--default-signal",
		"sh", "-c", `trap 'echo reload >>trapped' HUP; sh tool & until wait; do :; done`)
	p.Dir = t.TempDir()
	noError(t, os.WriteFile(filepath.Join(p.Dir, "tool"), []byte("exec 2>/dev/null; "+tool), 0o600))
	w := workplace{term.run(p), t}
	w.awaits("ready", "")
	send(t, p.Process.Pid, unix.SIGHUP)
	if w.awaits("trapped", "reload"); w.has("heard") {
		t.Errorf("the reload has reached the child")
	}
	_ = term.keys.Close()
	w.awaits("heard", "1")
	touch(t, filepath.Join(p.Dir, "go"))
	w.end()
}

func TestRecipeOfATrapPassesSIGTERMOn(t *testing.T) {
	t.Parallel()
	recipe := strings.Replace(shellBlocks(t, "../../docs/reference/command.md")[0], "./tool", "sh tool", 1)
	w := newFleet(t, 1, nil).stopping(t, "lock", recipe)
	w.awaits("heard", "15")
	touch(t, filepath.Join(w.Dir, "go"))
	if code := w.end(); code != 143 || !w.has("saved") || w.read("log") != "" {
		t.Errorf("exit code %d: %s", code, w.read("log"))
	}
}
