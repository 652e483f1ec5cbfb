package supervise

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// strace ignores SIGTTIN, and its stopped child has the state t. A process whose first thread
// has ended has the state Z. If nobody sees that they wait, they keep the lock for ever.
func TestWaitForTheTerminalIsSeenInEveryState(t *testing.T) {
	t.Parallel()
	for _, state := range []byte{'t', 'Z'} {
		t.Run(string(state), func(t *testing.T) {
			t.Parallel()
			command := exec.Command("sh", "-c", ": >ready; exec sleep 600")
			if state == 'Z' {
				command = exec.Command(self, headless)
			}
			pid := stopForTerminal(t, command)
			if state == 't' {
				runtime.LockOSThread() // the tracer is a thread, and it ends with the test
				if err := unix.PtraceSeize(pid); err != nil {
					t.Skip("this system forbids tracing: ", err)
				}
			}
			eventually(t, "it has its state", func() bool {
				p, _, _ := readProcess(os.ReadFile, pid)
				return p.state == state
			})
			if got := waitingForTerminal(pid); got != unix.SIGTTIN {
				t.Errorf("got signal %d, want SIGTTIN", got)
			}
		})
	}
}

// stopForTerminal starts a command in its own group, and stops it with SIGTTIN when it is ready.
func stopForTerminal(t *testing.T, command *exec.Cmd) (pid int) {
	t.Helper()
	if Ignores(os.Getpid(), unix.SIGTTIN) {
		t.Skip("the command would ignore SIGTTIN")
	}
	command.Dir, command.SysProcAttr = t.TempDir(), &unix.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = command.Process.Kill(), command.Wait() })
	eventually(t, "it is ready", func() bool {
		_, err := os.Stat(filepath.Join(command.Dir, "ready"))
		return err == nil
	})
	if err := command.Process.Signal(unix.SIGTTIN); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it is stopped", func() bool {
		var info unix.Siginfo
		err := unix.Waitid(unix.P_PID, command.Process.Pid, &info, unix.WSTOPPED|unix.WNOHANG|unix.WNOWAIT, nil) // a real wait would clear the signal
		return err == nil && info.Code == cldStopped
	})
	return command.Process.Pid
}

// The watchdog ends a stopped command, and it is earlier than the supervisor. A user who
// continues the job within the time of the notice must keep the lock.
func TestNoticeNamesTheTimeOfTheWatchdog(t *testing.T) {
	t.Parallel()
	var notice string
	s := &supervisor{end: Now().Add(time.Hour), child: &child{pid: 1}}
	s.Spec = Spec{Grace: 10 * time.Minute, Guard: 20 * time.Minute, Notice: func(sentence string) { notice = sentence }}
	s.suspend(map[int]process{1: {pid: 1, state: 'S'}}, true) // the command runs again, so this process does not stop
	named, err := time.ParseDuration(regexp.MustCompile(`\d\w+`).FindString(notice))
	if err != nil || named > 30*time.Minute {
		t.Errorf("the watchdog acts in 30m, and the notice is %q", notice)
	}
}
