package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// unitOf lists a process and its descendants, parents first.
func unitOf(pid int) []int {
	all := []int{pid}
	for i := 0; i < len(all); i++ {
		lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", all[i])) // the pattern is valid
		for _, list := range lists {
			text, _ := os.ReadFile(list) // it may have ended
			for word := range strings.FieldsSeq(string(text)) {
				child, _ := strconv.Atoi(word)
				all = append(all, child)
			}
		}
	}
	return all
}

// sendToEach sends from a session of its own. Linux shares the processors between sessions, so on a busy
// machine the test's own process can pause for so long that raftlock rightly counts two senders.
func sendToEach(pids []int, sig unix.Signal) {
	line := fmt.Sprint("kill -", int(sig))
	for _, pid := range pids {
		line += fmt.Sprint(" ", pid)
	}
	kill := exec.Command("sh", "-c", line)
	kill.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	_ = kill.Run() // some may have ended
}

// fewAtATime returns a replacement for Parallel, for subtests whose senders must not be held up by each other.
func fewAtATime() func(*testing.T) {
	places := make(chan struct{}, 4)
	return func(t *testing.T) {
		t.Parallel()
		places <- struct{}{}
		t.Cleanup(func() { <-places })
	}
}

// running returns the processes of a unit that have the same executable as path.
func running(unit []int, path string) []int {
	program, _ := os.Stat(path) // without it, nothing matches
	return slices.DeleteFunc(unit, func(pid int) bool {
		exe, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
		return err != nil || !os.SameFile(exe, program)
	})
}

// sender is a way to signal a job.
type sender struct {
	name    string
	around  []string // the command line around the job
	send    func(pid int, sig unix.Signal)
	reaches bool // the children of the command get the signal too
	signals []unix.Signal
}

func senders() []sender {
	term := []unix.Signal{unix.SIGTERM}
	several := testsize.Less(term, []unix.Signal{unix.SIGTERM, unix.SIGHUP, unix.SIGINT, unix.SIGUSR1})
	expire := func(pid int, _ unix.Signal) { sendToEach([]int{pid}, unix.SIGALRM) } // tells timeout that the time is over
	script := []string{"sh", "-c", `trap : TERM; "$@"; exit`, "script"}
	return []sender{
		{name: "process", signals: several, send: func(pid int, sig unix.Signal) { sendToEach([]int{pid}, sig) }},
		{name: "killall", signals: term, send: func(pid int, sig unix.Signal) {
			sendToEach(append([]int{pid}, running(unitOf(pid)[1:], "/proc/self/exe")...), sig)
		}},
		{name: "group", reaches: true, signals: several, send: func(pid int, sig unix.Signal) { sendToEach([]int{-pid}, sig) }},
		{name: "unit", reaches: true, signals: several, send: func(pid int, sig unix.Signal) { sendToEach(unitOf(pid), sig) }},
		{name: "unit from its end", reaches: true, signals: term, send: func(pid int, sig unix.Signal) {
			unit := unitOf(pid)
			slices.Reverse(unit)
			sendToEach(unit, sig)
		}},
		{name: "timeout", reaches: true, signals: term, send: expire, around: []string{"timeout", "1h"}},
		{name: "timeout around scripts", reaches: true, signals: term, send: expire, around: slices.Concat([]string{"timeout", "1h"}, script, script)},
		{name: "timeout in the foreground", signals: term, send: expire, around: []string{"timeout", "--foreground", "1h"}},
	}
}

const (
	// counting notes each signal in the file got, at once, and waits for its child.
	counting = `for n in 1 2 10 15; do trap "echo $n >>got" $n; done; env --default-signal sh tool & until [ -e saved ]; do wait; done`
	// dying is a script that dies of a signal, and leaves its tool.
	dying = `sh tool; exit 0`
	// secondCopyTime is when a second copy of a signal would have come.
	secondCopyTime = 400 * time.Millisecond
)

// start runs a script under raftlock with some arguments, or without raftlock if there are none.
func (s sender) start(t *testing.T, f *fleet, script string, args ...string) workplace {
	p := newProgram(t, f.endpoints(), args)
	line := slices.Concat([]string{"env", "--default-signal"}, s.around)
	if len(args) > 0 {
		line = slices.Concat(line, []string{p.Path}, args, []string{"--"})
	}
	p.Path, p.Args = "/usr/bin/env", append(line, "sh", "-c", script)
	return startWithTool(t, p)
}

// finishes lets the tool end, and checks the signals that the command and the tool have noted.
func (w workplace) finishes(command, tool string) {
	w.t.Helper()
	for file, want := range map[string]string{"got": command, "heard": tool} {
		if want != "" {
			w.awaits(file, want)
		}
	}
	<-time.After(secondCopyTime)
	touch(w.t, filepath.Join(w.Dir, "go"))
	w.awaits("saved", "")
	if w.end(); w.read("got") != command || w.read("heard") != tool {
		w.t.Errorf("the command has got %q, want %q; its tool %q, want %q: %s", w.read("got"), command, w.read("heard"), tool, w.read("log"))
	}
}

func TestEachSenderReachesEachProcessAsWithoutRaftlock(t *testing.T) {
	f, parallel := newFleet(t, 1, nil), fewAtATime()
	for _, s := range senders() {
		for _, sig := range s.signals {
			for _, locked := range []bool{false, true} {
				if s.name == "timeout" && !locked {
					continue // its own child gets two signals, which may or may not merge
				}
				t.Run(fmt.Sprintf("%s/%v/locked=%t", s.name, sig, locked), func(t *testing.T) {
					parallel(t)
					var args []string
					if locked {
						args = []string{"lock", t.Name(), "--ttl=1h"}
					}
					w, number := s.start(t, f, counting, args...), fmt.Sprint(int(sig))
					s.send(w.Process.Pid, sig)
					w.finishes(number, map[bool]string{true: number}[s.reaches])
				})
			}
		}
	}
}

// raftlock tells the tool to stop only if the sender has not.
func TestToolOfADeadScriptGetsOneSIGTERMFromEachSender(t *testing.T) {
	f, parallel := newFleet(t, 1, nil), fewAtATime()
	for _, s := range senders() {
		for _, kind := range testsize.Less([]string{"lock"}, []string{"lock", "cron"}) {
			t.Run(s.name+"/"+kind, func(t *testing.T) {
				parallel(t)
				w := s.start(t, f, dying, slices.Concat([]string{kind, t.Name(), "--ttl=1h"}, stoppers[kind])...)
				s.send(w.Process.Pid, unix.SIGTERM)
				if w.awaits("log", "waiting for"); f.owner(t.Name()) == "" {
					t.Error("the tool runs without the lock")
				}
				w.finishes("", "15")
			})
		}
	}
}

// witnessesAreClean reports whether raftlock has replaced each witness that has got a signal.
func (w workplace) witnessesAreClean() bool {
	witnesses := running(unitOf(w.Process.Pid), "/bin/cat")
	return len(witnesses) == 2 && !slices.ContainsFunc(witnesses, func(pid int) bool {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // it may have ended
		return !strings.Contains(string(status), "ShdPnd:\t0000000000000000")
	})
}

// A signal says nothing about the next one.
func TestSendersInTurn(t *testing.T) {
	w := sender{}.start(t, newFleet(t, 1, nil), counting, "lock", "a", "--ttl=1h")
	var command, tool []string
	for _, name := range []string{"unit", "process", "group", "process", "group"} {
		s := senders()[slices.IndexFunc(senders(), func(s sender) bool { return s.name == name })]
		s.send(w.Process.Pid, unix.SIGUSR1)
		if command = append(command, "10"); s.reaches {
			tool = append(tool, "10")
			eventually(t, "raftlock has taken the signal", w.witnessesAreClean)
		}
		w.awaits("got", strings.Join(command, "\n"))
		<-time.After(secondCopyTime)
	}
	w.finishes(strings.Join(command, "\n"), strings.Join(tool, "\n"))
}

func TestSignalForTheWitnessesAloneIsForgotten(t *testing.T) {
	t.Parallel()
	w := sender{}.start(t, newFleet(t, 1, nil), counting, "lock", "a", "--ttl=1h")
	witnesses := running(unitOf(w.Process.Pid), "/bin/cat")
	if len(witnesses) != 2 {
		t.Fatalf("the witnesses are %v", witnesses)
	}
	sendToEach(witnesses, unix.SIGTERM)
	eventually(t, "both are replaced", func() bool {
		return !slices.ContainsFunc(witnesses, func(pid int) bool { return exists(fmt.Sprint("/proc/", pid)) })
	})
	send(t, w.Process.Pid, unix.SIGTERM)
	w.finishes("15", "")
}

// The command starts in the background of a script, so the key goes to raftlock's group.
func TestKeyReachesEachProcessOnce(t *testing.T) {
	t.Parallel()
	term, w := atPromptWithTool(t, counting, `sh -c '$RAFTLOCK lock a --ttl 1h -- sh script; exit'`)
	term.types(ctrlC)
	w.awaits("got", "2")
	w.awaits("heard", "2")
	<-time.After(secondCopyTime)
	touch(t, filepath.Join(w.Dir, "go"))
	if w.awaits("saved", ""); w.read("got") != "2" || w.read("heard") != "2" {
		t.Errorf("the command has got %q, and its tool %q", w.read("got"), w.read("heard"))
	}
}
