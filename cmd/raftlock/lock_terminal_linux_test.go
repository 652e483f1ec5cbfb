package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

// terminal is a pseudo-terminal, and what is written on its screen.
type terminal struct {
	t    *testing.T
	keys *os.File // the side of who sits there
	line *os.File // the side of the programs

	mu     sync.Mutex
	screen bytes.Buffer
	read   sync.WaitGroup
}

func newTerminal(t *testing.T) *terminal {
	t.Helper()
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip("no pseudo-terminals here: ", err)
	}
	conn, err := keys.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	number := 0
	var failed error
	err = conn.Control(func(fd uintptr) {
		if failed = unix.IoctlSetPointerInt(int(fd), unix.TIOCSPTLCK, 0); failed == nil {
			number, failed = unix.IoctlGetInt(int(fd), unix.TIOCGPTN)
		}
	})
	if err != nil || failed != nil {
		t.Fatal(err, failed)
	}
	line, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	term := &terminal{t: t, keys: keys, line: line}
	term.read.Go(func() {
		buf := make([]byte, 4096)
		for {
			n, err := keys.Read(buf)
			term.mu.Lock()
			term.screen.Write(buf[:n])
			term.mu.Unlock()
			if err != nil {
				return
			}
		}
	})
	t.Cleanup(func() {
		_, _ = line.Close(), keys.Close()
		term.read.Wait()
		if t.Failed() {
			t.Logf("the screen:\n%s", term.screen.String())
		}
	})
	return term
}

// run starts a process that has the terminal as the first of a session.
func (term *terminal) run(p *program) *program {
	term.t.Helper()
	p.Stdin, p.Stdout, p.Stderr = term.line, term.line, term.line
	p.SysProcAttr = &unix.SysProcAttr{Setsid: true, Setctty: true}
	return p.start()
}

// runShell starts an interactive shell in dir, and waits for its prompt.
func (term *terminal) runShell(f *fleet, dir string) *program {
	term.t.Helper()
	shell := f.raftlock()
	shell.Env = append(shell.Env, "PS1=prompt> ", "RAFTLOCK="+shell.Path, "ENV=", "RAFTLOCK_TTL=1h")
	shell.Path, shell.Args, shell.Dir = "/bin/sh", []string{"sh", "-i"}, dir
	term.run(shell)
	term.sees("prompt> ")
	return shell
}

func (term *terminal) types(keys string) {
	term.t.Helper()
	if _, err := term.keys.WriteString(keys); err != nil {
		term.t.Fatal(err)
	}
}

// sees waits until something stands on the screen, and wipes all before it.
func (term *terminal) sees(text string) {
	term.t.Helper()
	eventually(term.t, fmt.Sprintf("the screen shows %q", text), func() bool {
		term.mu.Lock()
		defer term.mu.Unlock()
		_, rest, ok := strings.Cut(term.screen.String(), text)
		if ok {
			term.screen.Reset()
			term.screen.WriteString(rest)
		}
		return ok
	})
}

const (
	ctrlC = "\x03"
	ctrlD = "\x04"
	ctrlZ = "\x1a"
)

// A command under a lock is a job like others: it has the terminal, ^C ends it,
// ^Z stops it and fg continues it.
func TestLockIsAJob(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	term := newTerminal(t)
	shell := term.runShell(f, "")

	term.types("$RAFTLOCK lock a -- cat\n")
	eventually(t, "it holds the lock", func() bool { return f.owner("a") != "" })
	term.types("first\n")
	term.sees("first\r\nfirst")
	term.types(ctrlZ)
	term.sees("raftlock: suspended, so the lock is not being renewed")
	term.sees("prompt> ")
	if f.owner("a") == "" {
		t.Error("a stopped command has lost its lock at once")
	}
	term.types("fg\n")
	term.sees("lock a")
	term.types("second\n")
	term.sees("second\r\nsecond")
	term.types(ctrlD)
	term.sees("prompt> ")
	term.types("echo code=$?\n")
	term.sees("code=0")

	// One process: a shell may miss the ^C while it starts another.
	term.types("$RAFTLOCK lock b -- sh -c 'echo run''s; exec sleep 60'\n")
	term.sees("runs")
	term.types(ctrlC)
	term.sees("prompt> ")
	term.types("echo code=$?\n")
	term.sees("code=130")

	term.types("$RAFTLOCK lock c -- cat &\n") // reads from the background
	term.sees("prompt> ")
	eventually(t, "it holds the lock", func() bool { return f.owner("c") != "" })
	term.types("fg\nthird\n")
	term.sees("third") // as typed
	term.sees("third") // as cat has it
	term.types(ctrlD)
	term.sees("prompt> ")
	term.types("exit 3\n")
	if code := shell.end(); code != 3 {
		t.Errorf("the shell exits with %d", code)
	}
}

// Where there is no shell that could continue it, ^Z stops nothing for long.
func TestLockWithoutShell(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	term := newTerminal(t)
	p := term.run(f.raftlock("lock", "a", "--ttl", "1h", "--", "cat"))
	eventually(t, "it holds the lock", func() bool { return f.owner("a") != "" })
	term.types("first\n")
	term.sees("first\r\nfirst")
	term.types(ctrlZ)
	term.sees("^Z")
	term.types("second\n")
	term.sees("second")
	term.sees("second")
	term.types(ctrlD)
	if code := p.end(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// After ^Z, an inner raftlock stops its script first, and then itself. Without a shell, the
// outer one continues the script at once. So the inner one may stop after that SIGCONT.
func TestLockWithoutShellContinuesALateInnerLock(t *testing.T) {
	t.Parallel()
	endsWithoutShell(t, `kill -TSTP $$; $RAFTLOCK lock b -- sh -c 'kill -STOP $PPID'; exit 5`)
}

// After ^Z, only a child of the command may stop: the command catches the signal, or waits in
// vfork, as dash does. No event tells of that, and without a shell the lock would be kept for ever.
func TestLockWithoutShellContinuesAStoppedChild(t *testing.T) {
	t.Parallel()
	for name, inner := range map[string]string{"alone": "", "nested": "$RAFTLOCK lock b --"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			endsWithoutShell(t, "exec "+inner+` sh -c 'trap : TSTP; sh -c "kill -TSTP 0"; exit 5'`)
		})
	}
}

// The same goes for a child that is an inner raftlock. It stops with SIGSTOP.
func TestLockWithoutShellContinuesAStoppedInnerLock(t *testing.T) {
	t.Parallel()
	endsWithoutShell(t, `trap : TSTP; $RAFTLOCK lock b -- sh -c 'kill -TSTP 0'; exit 5`)
}

// If the command has the terminal, ^Z does not reach the script around raftlock. If only a child
// stops, the shell sees nothing. The terminal would hang, and the lock be kept for ever.
func TestLockInAScriptContinuesAStoppedChild(t *testing.T) {
	t.Parallel()
	for name, inner := range map[string]string{"alone": "", "nested": "$RAFTLOCK lock b --"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// A stop soon after the command has asked for the terminal is undone anyway.
			term, _ := atPrompt(t, `$RAFTLOCK lock a -- sh -c 'read x; trap : TSTP
for i in 1 2 3; do `+inner+` sh -c "kill -TSTP 0"; done; exit 5'; echo code=$?`)
			term.types("sh script\nword\n")
			term.sees("code=5")
		})
	}
}

// In a script, the command may need the terminal for the first time when it cleans up.
func TestCleanupGetsTheTerminal(t *testing.T) {
	t.Parallel()
	term, _ := atPrompt(t, `mkfifo ready; $RAFTLOCK lock a --linger 100ms --kill-after 10m -- sh -c '
(trap "stty sane </dev/tty; echo cleaned; exit" TERM; echo >ready; while :; do sleep 1; done) & read x <ready'
echo code=$?; read x; echo got=$x`)
	term.types("sh script\n")
	term.sees("cleaned")
	term.sees("code=0")
	term.types("word\n")
	term.sees("got=word")
}

// A command that has taken the terminal without asking gets it back after ^Z and fg.
func TestCommandThatHasNotAskedGetsTheTerminalBack(t *testing.T) {
	t.Parallel()
	needsPerl(t)
	term, dir := atPrompt(t, `$RAFTLOCK lock a -- perl -MPOSIX -e '$SIG{TTOU} = $SIG{TTIN} = "IGNORE";
system "echo " . getppid . " >parent"; tcsetpgrp(0, $$) or die; kill TSTP => $$; print "got=", scalar <STDIN>'; :`)
	term.types("sh script\n")
	term.sees("prompt> ")
	stoppedIn(t, filepath.Join(dir, "parent"))
	term.types("fg\nword\n")
	term.sees("got=word")
}

// Somebody at a terminal is told what is waited for.
func TestLockTellsHolder(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	term := newTerminal(t)
	first := f.raftlock("lock", "a", "--client-id", "somebody", "--", "sleep", "600").start()
	eventually(t, "it holds the lock", func() bool { return f.owner("a") != "" })
	second := term.run(f.raftlock("lock", "a", "--", "true"))
	term.sees("waiting for the lock a, held by somebody")
	term.types(ctrlC)
	if !diesOfInterrupt(second) {
		t.Errorf("it ended with %v", second.ProcessState)
	}
	if err := first.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code := first.end(); code != exit.Signal+int(unix.SIGTERM) {
		t.Errorf("exit code %d", code)
	}
}

// atPrompt starts an interactive shell in a directory with the file script.
func atPrompt(t *testing.T, script string) (term *terminal, dir string) {
	t.Helper()
	term, dir = newTerminal(t), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "script"), []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	term.runShell(newFleet(t, 1, nil), dir)
	return term, dir
}

// commandReads runs a script at a prompt. Its command must read a word, and exit with 0.
func commandReads(t *testing.T, script string) {
	t.Helper()
	term, _ := atPrompt(t, script)
	term.types("sh script\nword\n")
	term.sees("got=word")
	term.sees("code=0")
}

// scriptReadsAfter runs a command in a script. It must exit with 0, and the script must have the terminal then.
func scriptReadsAfter(t *testing.T, command string) {
	t.Helper()
	term, _ := atPrompt(t, command+"\necho code=$?; read x; echo got=$x")
	term.types("sh script\n")
	term.sees("code=0")
	term.types("word\n")
	term.sees("got=word")
}

// endsWithoutShell runs a script under a lock, at a terminal with no shell. It must reach its "exit 5".
func endsWithoutShell(t *testing.T, script string) {
	t.Helper()
	p := newFleet(t, 1, nil).raftlock("lock", "a", "--", "sh", "-c", script)
	p.Env = append(p.Env, "RAFTLOCK="+p.Path, "RAFTLOCK_TTL=1h")
	if code := newTerminal(t).run(p).end(); code != 5 {
		t.Errorf("exit code %d", code)
	}
}

func needsPerl(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("perl"); err != nil {
		t.Skip(err)
	}
}

// pidIn is the number in a file, 0 until it is written.
func pidIn(file string) int {
	text, _ := os.ReadFile(file)
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return pid
}

// stoppedIn waits until the process whose number is in a file is stopped, and returns the number.
func stoppedIn(t *testing.T, file string) (pid int) {
	t.Helper()
	eventually(t, "the process is stopped", func() bool {
		pid = pidIn(file)
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return bytes.Contains(stat, []byte(") T "))
	})
	return pid
}

// The whole job must stop: the fg of bash continues only a job that it has seen stop.
func TestLockReadsInABackgroundScript(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, `echo $$ >pid; $RAFTLOCK lock a -- sh -c 'read x; echo got=$x'; echo code=$?`)
	term.types("sh script &\n")
	stoppedIn(t, filepath.Join(dir, "pid"))
	term.types("fg\nword\n")
	term.sees("got=word")
	term.sees("code=0")
}

func TestNestedLocksInAScriptGetTheTerminal(t *testing.T) {
	t.Parallel()
	commandReads(t, `$RAFTLOCK lock a -- $RAFTLOCK lock b -- sh -c 'read x; echo got=$x'; echo code=$?`)
}

// The first process of a pipeline leads the job's group. It may end long before the others.
func TestNestedLocksInAPipelineGetTheTerminal(t *testing.T) {
	t.Parallel()
	term, _ := atPrompt(t, `while kill -0 $(cat first) 2>/dev/null; do sleep 0.02; done; read x </dev/tty; echo got=$x`)
	term.types("sh -c 'echo $$ >first' | { cat; exec $RAFTLOCK lock a -- $RAFTLOCK lock b -- sh script; }\nword\n")
	term.sees("got=word")
}

// The command has given the terminal to a job, and dies before it takes it back.
func TestLockTakesTheTerminalBackFromAJob(t *testing.T) {
	t.Parallel()
	term, _ := atPrompt(t, `$RAFTLOCK lock a -- sh -c 'read x; set -m; sh -c "kill -KILL $$; exec sleep 60"; :'
echo code=$?; read x; echo got=$x`)
	term.types("sh script\nfirst\n")
	term.sees("code=137")
	term.types("second\n")
	term.sees("got=second")
}

// While a job starts in the background, the terminal has the settings of a line editor.
// Those are not the ones to restore when the command dies in the foreground.
func TestLockRestoresTheSettingsOfTheForeground(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, `echo $$ >pid; $RAFTLOCK lock a -- sh -c 'read x; stty -isig; kill -KILL $$'
echo settings: $(stty -a | grep -ow -e '-\?isig' -e '-\?echo') end`)
	term.types("stty -echo; sh script &\n")
	stoppedIn(t, filepath.Join(dir, "pid"))
	term.types("stty echo; fg\nword\n")
	term.sees("settings: isig echo end")
}

// A command that ignores SIGTTOU can take the terminal without asking. The script needs it back.
func TestLockTakesTheTerminalBackThatItHasNotGiven(t *testing.T) {
	t.Parallel()
	needsPerl(t)
	scriptReadsAfter(t, `$RAFTLOCK lock a -- perl -MPOSIX -e '$SIG{TTOU} = "IGNORE"; tcsetpgrp(0, getpgrp) or die'`)
}

// gdb gives the terminal to its program without asking. If that is ended, the script needs it back.
func TestLockTakesTheTerminalBackFromAJobThatHasNotAsked(t *testing.T) {
	t.Parallel()
	needsPerl(t)
	scriptReadsAfter(t, `$RAFTLOCK lock a -- perl -MPOSIX -e '$SIG{TTOU} = "IGNORE";
$job = fork or sleep 600, exit; setpgid($job, $job) and tcsetpgrp(0, $job) or die'`)
}

// Somebody stops the command of a background script, and continues it, as cpulimit does.
func TestLockGoesOnWithItsPausedCommand(t *testing.T) {
	t.Parallel()
	pauseCommand(t, "STOP", "$RAFTLOCK lock a")
}

// The inner raftlock leads a process group, but its parent is no shell.
func TestNestedLockGoesOnWithItsPausedCommand(t *testing.T) {
	t.Parallel()
	pauseCommand(t, "STOP", "$RAFTLOCK lock a -- $RAFTLOCK lock b")
}

// Only the command gets the SIGTSTP, so only the command will get the SIGCONT.
func TestLockGoesOnWithItsSuspendedCommand(t *testing.T) {
	t.Parallel()
	pauseCommand(t, "TSTP", "$RAFTLOCK lock a")
}

// raftlock gets the ^Z of a script too. It stops, so that a forgotten job loses its lock.
func TestLockStopsWithItsScript(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, `$RAFTLOCK lock a -- sh -c 'echo $PPID >parent; echo runs; exec sleep 600'; :`)
	term.types("sh script\n")
	term.sees("runs")
	term.types(ctrlZ)
	parent := stoppedIn(t, filepath.Join(dir, "parent"))
	send(t, parent, unix.SIGKILL) // the watchdog ends the command
}

// The inner raftlock answers the ^Z with SIGSTOP. The outer one must stop all the same.
func TestNestedLocksStopWithTheirScript(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, `$RAFTLOCK lock a -- sh -c 'echo $PPID >outer; exec $RAFTLOCK lock b -- sh -c "echo runs; exec sleep 600"'; :`)
	term.types("sh script\n")
	term.sees("runs")
	term.types(ctrlZ)
	outer := stoppedIn(t, filepath.Join(dir, "outer"))
	send(t, outer, unix.SIGKILL) // the watchdog ends the command
}

// pauseCommand runs a command behind locks in a background script, and pauses it.
func pauseCommand(t *testing.T, by, locks string) {
	t.Helper()
	term, dir := atPrompt(t, locks+` -- sh -c 'trap : USR1 USR2; echo $PPID >parent; echo $$ >pid; kill -`+by+` $$; :'; echo code=$?`)
	term.types("sh script &\n")
	pid := stoppedIn(t, filepath.Join(dir, "pid"))
	parent := pidIn(filepath.Join(dir, "parent"))
	pending := 0
	for _, sig := range []unix.Signal{unix.SIGUSR1, unix.SIGUSR2} { // meanwhile, raftlock sees the stop
		send(t, parent, sig)
		pending |= 1 << (sig - 1)
		eventually(t, "raftlock passes a signal on", func() bool {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
			return bytes.Contains(status, fmt.Appendf(nil, "ShdPnd:\t%016x", pending))
		})
	}
	send(t, pid, unix.SIGCONT)
	term.sees("code=0")
}

// timeout ignores SIGTTIN. Only its child stops, and the kernel does not tell raftlock.
func TestChildOfTheCommandGetsTheTerminal(t *testing.T) {
	t.Parallel()
	commandReads(t, `$RAFTLOCK lock a -- timeout --foreground 600 sh -c 'read x; echo got=$x'; echo code=$?`)
}

// su and runuser block SIGTTIN and SIGTTOU. When their child stops for the terminal, they stop
// with SIGSTOP. That is no pause: they must get the terminal.
func TestCommandThatBlocksTheSignalGetsTheTerminal(t *testing.T) {
	t.Parallel()
	if exec.Command("env", "--block-signal=TTIN", "true").Run() != nil {
		t.Skip("env cannot block signals here")
	}
	for name, c := range map[string]struct{ before, signal string }{
		"read":          {"", "TTIN"},
		"settings":      {"", "TTOU"},
		"under timeout": {"timeout --foreground 600", "TTIN"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			commandReads(t, fmt.Sprintf(
				`$RAFTLOCK lock a -- %s env --block-signal=%s sh -c 'kill -%[2]s $$; kill -STOP $$; read x; echo got=$x'; echo code=$?`,
				c.before, c.signal))
		})
	}
}

// nsenter and su answer the stop of their child with SIGSTOP. That may come after the SIGCONT
// with which the command has got the terminal, and nobody would send another.
func TestLateStopForTheTerminalIsContinued(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"command": `read x; kill -STOP $$; exit 5`,
		"child":   `sh -c "read x; kill -STOP \$\$"; exit 5`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			term, _ := atPrompt(t, `$RAFTLOCK lock a -- sh -c '`+script+`'; echo code=$?`)
			term.types("sh script\nword\n")
			term.sees("code=5")
		})
	}
}

// The second command wants the terminal while the first has it. That must not stop the script.
func TestLocksOfOneScriptTakeTurnsAtTheTerminal(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, `mkfifo asked
$RAFTLOCK lock a -- sh -c 'exec </dev/tty; read x; : >asked; read x; echo a=$x' &
$RAFTLOCK lock b -- sh -c ': <asked; echo $$ >pid; read x; echo b=$x'; wait; echo code=$?`)
	term.types("sh script\nfirst\n")
	stoppedIn(t, filepath.Join(dir, "pid"))
	term.types("second\nthird\n")
	term.sees("a=second")
	term.sees("b=third")
	term.sees("code=0")
}

// The inner raftlock must not stop while its command waits for its turn: it would lose its lock.
// A shell in its group hears the SIGCONT that would follow such a stop.
func TestNestedLockWaitsForTheTerminalWithoutStopping(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, `mkfifo asked
$RAFTLOCK lock a -- sh -c 'exec </dev/tty; read x; : >asked; read x; echo a=$x' &
$RAFTLOCK lock b -- sh -c 'trap ": >stopped" CONT; "$@"; :' - $RAFTLOCK lock c -- sh -c ': <asked; trap "exit 0" CONT; read x'
echo code=$?; wait`)
	term.types("sh script\nfirst\n")
	term.sees("code=0")
	if exists(filepath.Join(dir, "stopped")) {
		t.Error("the inner raftlock has stopped")
	}
	term.types("second\n")
	term.sees("a=second")
}

// Only the command gets the ^C, because it has the terminal. The script must end all the same.
func TestInterruptAtTheTerminalEndsTheScript(t *testing.T) {
	t.Parallel()
	term, _ := atPrompt(t, `$RAFTLOCK lock a -- sh -c 'read x; echo got=$x; exec sleep 600'; exit 7`)
	term.types("sh script\nword\n")
	term.sees("got=word")
	term.types(ctrlC)
	term.sees("prompt> ")
	term.types("echo code=$? end\n")
	term.sees("code=130 end")
}

// No shell can bring an orphaned job to the foreground. Its command stops again as soon as
// it is continued, so raftlock must pause before it does that.
func TestOrphanedLockPausesBeforeItsCommandReadsAgain(t *testing.T) {
	t.Parallel()
	term, _ := atPrompt(t, `: <orphaned
$RAFTLOCK lock a -- sh -c 'trap "exit 5" CONT; read x </dev/tty'; echo code=$?`)
	begun := time.Now()
	term.types("mkfifo orphaned; (sh script &); : >orphaned\n")
	term.sees("code=5")
	if took := time.Since(begun); took < time.Second { // a slow machine only adds to it
		t.Errorf("the command was continued after %v", took)
	}
}

// A child of the command waits for the terminal, and then the user logs out. It must be
// continued, so that its read ends. Otherwise the lock would be kept for ever.
func TestWaitForTheTerminalEndsWithTheTerminal(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, `: <orphaned
$RAFTLOCK lock a -- timeout 600 sh -c 'echo $$ >pid; read x </dev/tty'; : >ended`)
	term.types("mkfifo orphaned; (sh script &); : >orphaned\n")
	stoppedIn(t, filepath.Join(dir, "pid"))
	_ = term.keys.Close()
	eventually(t, "the command has ended", func() bool { return exists(filepath.Join(dir, "ended")) })
}

// In $(...), bash ignores SIGTSTP, and does not notice a stop. Nobody would continue raftlock.
func TestIgnoredStopStaysIgnored(t *testing.T) {
	t.Parallel()
	term, _ := atPrompt(t, `trap '' TSTP; $RAFTLOCK lock a -- sh -c 'read x; echo got=$x; read x; echo got=$x'; echo code=$?`)
	term.types("sh script\nfirst\n")
	term.sees("got=first")
	term.types(ctrlZ)
	term.sees("^Z")
	term.types("second\n")
	term.sees("got=second")
	term.sees("code=0")
}

// In $(...), bash ignores SIGTTIN. The command's read would fail instead of asking for the terminal.
func TestCommandReadsThoughSIGTTINIsIgnored(t *testing.T) {
	t.Parallel()
	commandReads(t, `trap '' TTIN TTOU; $RAFTLOCK lock a -- sh -c 'read x; echo got=$x'; echo code=$?`)
}

// A chroot may lack /dev/tty, and a terminal in exclusive mode cannot be opened again.
// The command must get it all the same.
func TestCommandReadsThoughTheTerminalCannotBeOpened(t *testing.T) {
	t.Parallel()
	drop := "setpriv --bounding-set=-sys_admin --inh-caps=-sys_admin" // root could open it
	if exec.Command("sh", "-c", drop+" true").Run() != nil {
		drop = ""
	}
	for name, before := range map[string]string{"script": "", "ignored signals": "trap '' TTIN TTOU; "} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			term, _ := atPrompt(t, before+drop+` $RAFTLOCK lock a -- sh -c 'read x; echo got=$x'; echo code=$?`)
			if err := unix.IoctlSetInt(int(term.line.Fd()), unix.TIOCEXCL, 0); err != nil {
				t.Fatal(err)
			}
			term.types("sh script\nword\n")
			term.sees("got=word")
			term.sees("code=0")
		})
	}
}

// A sandbox may hide /dev/tty behind /dev/null, which can be opened.
func TestCommandReadsThoughDevTTYIsNoTerminal(t *testing.T) {
	t.Parallel()
	const hide = `unshare -m sh -c 'mount --bind /dev/null /dev/tty && exec "$@"' sh `
	if err := exec.Command("sh", "-c", hide+"true").Run(); err != nil {
		t.Skip("this user cannot mount: ", err)
	}
	commandReads(t, hide+`$RAFTLOCK lock a -- sh -c 'read x; echo got=$x'; echo code=$?`)
}

// In $(...), bash would not notice that raftlock stops with its command.
func TestLockDoesNotStopIfSIGTSTPIsIgnored(t *testing.T) {
	t.Parallel()
	term, _ := atPrompt(t, `trap '' TSTP; $RAFTLOCK lock a -- sh -c 'kill -STOP $$; :'; echo code=$?`)
	term.types("sh script\n")
	term.sees("code=0")
}

// A shell shows that its job has stopped, and can continue it.
func TestBackgroundJobStopsWithItsPausedCommand(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, `echo $PPID >parent; kill -STOP $$; echo went on`)
	term.types("$RAFTLOCK lock a -- sh script &\n")
	stoppedIn(t, filepath.Join(dir, "parent"))
	term.types("fg\n")
	term.sees("went on")
}

// raftlock wakes up with a signal and with the news that its command has stopped. It must
// not stop for that news: nobody sends the signal again.
func TestLockThatWasContinuedDoesNotStopAgain(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		stop unix.Signal
		wake []unix.Signal
	}{
		"continued":  {unix.SIGSTOP, []unix.Signal{unix.SIGCONT}},
		"terminated": {unix.SIGTTIN, []unix.Signal{unix.SIGTERM, unix.SIGCONT}}, // as kill %1 and timeout do
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			term, dir := atPrompt(t, `mkfifo hold; exec 3<>hold; echo $PPID >parent; echo $$ >pid; echo runs; read x <&3`)
			term.types("$RAFTLOCK lock a -- sh script &\n")
			term.sees("runs")
			parent, pid := filepath.Join(dir, "parent"), filepath.Join(dir, "pid")
			send(t, pidIn(parent), unix.SIGSTOP)
			stoppedIn(t, parent)
			send(t, pidIn(pid), c.stop)
			stoppedIn(t, pid)
			if err := os.WriteFile(filepath.Join(dir, "hold"), []byte("\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			for _, sig := range c.wake {
				send(t, pidIn(parent), sig)
			}
			eventually(t, "raftlock ends", func() bool {
				stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pidIn(parent)))
				return err != nil || bytes.Contains(stat, []byte(") Z "))
			})
		})
	}
}

// Standard error is a full pipe, as with 2>&1 | less. The shell waits until raftlock has stopped.
func TestLockStopsThoughItsLogIsFull(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, `echo $PPID >parent; echo runs; exec sleep 600`)
	log := filepath.Join(dir, "log")
	if err := unix.Mkfifo(log, 0o600); err != nil {
		t.Fatal(err)
	}
	pipe, err := unix.Open(log, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(pipe) }()
	for page := make([]byte, os.Getpagesize()); err == nil; {
		_, err = unix.Write(pipe, page)
	}
	term.types("$RAFTLOCK lock a -- sh script 2>log\n")
	term.sees("runs")
	term.types(ctrlZ)
	parent := stoppedIn(t, filepath.Join(dir, "parent"))
	term.sees("prompt> ")
	send(t, parent, unix.SIGKILL) // the watchdog ends the command
}

// bash -ic leaves the terminal to a group that has ended. Nobody gives it back, and no key
// reaches anybody. The command would wait for ever, and keep the lock.
func TestCommandGetsATerminalThatNobodyHas(t *testing.T) {
	t.Parallel()
	needsPerl(t)
	for name, end := range map[string]string{"reaped": "wait", "not reaped": "<$ended>"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			term, _ := atPrompt(t, `$RAFTLOCK lock a -- perl -MPOSIX -e '$SIG{TTOU} = "IGNORE"; pipe $ended, $runs;
fork or setpgid(0, 0), tcsetpgrp(0, $$), exit; close $runs; `+end+`; print "got=", scalar <STDIN>'
echo code=$?; read x; echo got=$x`)
			term.types("sh script\nfirst\nsecond\n")
			term.sees("got=first")
			term.sees("code=0")
			term.sees("got=second")
		})
	}
}

// su blocks SIGTSTP, and answers the stop of its child with SIGSTOP.
func TestLockContinuesAStoppedChildThatBlocksTheSignal(t *testing.T) {
	t.Parallel()
	needsPerl(t)
	endsWithoutShell(t, `trap : TSTP
perl -MPOSIX -e 'sigprocmask(SIG_BLOCK, POSIX::SigSet->new(SIGTSTP)); kill TSTP => 0; kill STOP => $$'; exit 5`)
}

// A command that waits for its turn at the terminal is stopped already, so no event tells of a ^Z.
// Its raftlock must stop all the same, or the shell does not see the job stop.
func TestLockThatWaitsForTheTerminalStopsWithItsJob(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, `mkfifo asked
$RAFTLOCK lock a -- sh -c 'read x; : >asked; read x; echo a=$x >&2' |
$RAFTLOCK lock b -- sh -c ': <asked; echo $$ >pid; read x </dev/tty; echo b=$x'`)
	term.types(". ./script\nfirst\n")
	stoppedIn(t, filepath.Join(dir, "pid"))
	term.types(ctrlZ)
	term.sees("prompt> ")
	term.types("fg\nword\nword\n")
	term.sees("=word")
	term.sees("=word")
}

// Nobody has pressed ^C: the command's trap for INT and TERM ends with SIGINT.
func TestSIGTERMThatEndsInSIGINTLeavesTheScriptAlone(t *testing.T) {
	t.Parallel()
	term, _ := atPrompt(t, `$RAFTLOCK lock a -- sh -c 'trap "trap - INT; kill -INT \$\$" INT TERM; read x; kill $PPID
while :; do :; done'; exit 7`)
	term.types("sh script\nword\n")
	term.sees("prompt> ")
	term.types("echo code=$? end\n")
	term.sees("code=7 end")
}

// The notice needs no colours. The shell of Emacs is such a terminal.
func TestLockTellsHolderAtADumbTerminal(t *testing.T) {
	t.Parallel()
	f, term := newFleet(t, 1, nil), newTerminal(t)
	f.occupy("a")
	p := f.raftlock("lock", "a", "--", "true")
	p.Env = append(p.Env, "TERM=dumb")
	term.run(p)
	term.sees("waiting for the lock a")
}

// After stty tostop, a write stops a background job. A stopped waiter would get the lock,
// and keep it for its TTL without running the command.
func TestNoticeDoesNotStopAWaiterInTheBackground(t *testing.T) {
	t.Parallel()
	term, dir := atPrompt(t, "")
	term.types("export TERM=vt100; stty tostop\n")
	term.types("$RAFTLOCK lock a -- sh -c 'touch held; sleep 3' &\n")
	eventually(t, "the lock is held", func() bool { return exists(filepath.Join(dir, "held")) })
	term.types("$RAFTLOCK lock a -- touch ran &\n")
	eventually(t, "the waiter's command has run", func() bool { return exists(filepath.Join(dir, "ran")) })
}

// The job is in the foreground when it asks who has the lock, and in the background at the answer.
func TestLateNoticeDoesNotStopAWaiterInTheBackground(t *testing.T) {
	t.Parallel()
	f, way, term, dir := newFleet(t, 1, nil), newProxies(t, 1), newTerminal(t), t.TempDir()
	term.runShell(f, dir)
	term.types("stty tostop; $RAFTLOCK lock a -- sh -c 'touch held; until test -e free; do sleep 0.05; done; sleep 2' &\n")
	eventually(t, "the lock is held", func() bool { return exists(filepath.Join(dir, "held")) })
	term.types("(sleep 2; touch asked) & $RAFTLOCK lock a --wait 1m --endpoints " + way.endpoints() + " -- touch ran\n")
	eventually(t, "the waiter has asked", func() bool { return exists(filepath.Join(dir, "asked")) })
	term.types(ctrlZ)
	term.sees("Stopped")
	term.types("bg; touch free\n")
	eventually(t, "the waiter is continued", func() bool { return exists(filepath.Join(dir, "free")) })
	way.open(0, f.endpoints())
	eventually(t, "the waiter's command has run", func() bool { return exists(filepath.Join(dir, "ran")) })
}
