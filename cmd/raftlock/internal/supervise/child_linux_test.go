package supervise

import (
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// Just after the fork, the gate is still in the supervisor's group, and gets its signals.
// It must not stop for them: the SIGCONT for that group would come when it has left.
func TestStopOfTheJobDuringTheFork(t *testing.T) {
	t.Parallel()
	for round := range testsize.Pick(2, 60) { // few rounds hit the moment
		// In a session of its own, the supervisor does not stop for these. It would pass SIGTSTP on.
		sig := []unix.Signal{unix.SIGTTIN, unix.SIGTTOU}[round%2]
		r := start(t, job{Script: "say run", TTL: long, NoTerminal: true})
		for limit := Now().Add(patience); !r.has("run"); {
			if Now() > limit {
				t.Fatalf("%v: the command does not start", sig)
			}
			_ = unix.Kill(-r.cmd.Process.Pid, sig) // it may have ended
		}
		if o := r.result(); o.Code != 0 || o.Error != "" {
			t.Errorf("%v: %+v", sig, o)
		}
	}
}

// SIGSTOP cannot be blocked. It may stop the watchdog or the gate just as that leaves the
// supervisor's group, and the SIGCONT for the group then misses it.
func TestSIGSTOPOfTheJobDuringTheFork(t *testing.T) {
	t.Parallel()
	if runtime.GOMAXPROCS(0) == 1 {
		t.Skip("with one processor, no goroutine runs during a fork")
	}
	for range testsize.Pick(2, 60) { // few rounds hit the moment
		r := start(t, job{Script: "say run", TTL: long, NoTerminal: true})
		for limit := Now().Add(patience); !r.has("run"); {
			if Now() > limit {
				t.Fatal("the command does not start")
			}
			_ = unix.Kill(-r.cmd.Process.Pid, unix.SIGSTOP) // it may have ended
			_ = unix.Kill(-r.cmd.Process.Pid, unix.SIGCONT)
		}
		if o := r.result(); o.Code != 0 || o.Error != "" {
			t.Errorf("%+v", o)
		}
	}
}

// A thread that has called PTRACE_TRACEME stays until its parent takes note of its end.
func TestTracedThreadIsReaped(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	run := "exec " + self + " " + traced
	for name, script := range map[string]string{
		"command": run,
		"orphan":  "( (until test -e go; do sleep 0.02; done; " + run + ") & )\nsay go\nuntil test -e ready; do sleep 0.02; done\nexit 3",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if o := start(t, job{Script: script, TTL: long}).result(); o.Code != 3 || o.Reason != ByItself {
				t.Errorf("%+v", o)
			}
		})
	}
}

// A signal stops a command that has called PTRACE_TRACEME. That is not its end.
func TestTracedCommandOutlivesASignal(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if o := start(t, job{Script: "exec " + self + " " + trapped, TTL: long}).result(); o.Code != 3 || o.Reason != ByItself {
		t.Errorf("%+v", o)
	}
}

// While the supervisor takes note of a stop, the command may go on, and stop again as a traced one.
func TestTrapRightAfterAStopIsNotMissed(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	r := start(t, job{Script: "echo $$ >command\nsay ready\nexec " + self + " " + trappedOften, TTL: long, NoTerminal: true})
	r.hears("ready")
	command, err := os.FindProcess(r.pidIn("command"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = command.Release() }()
	for end := Now().Add(2 * time.Second); Now() < end; {
		for _, sig := range []unix.Signal{unix.SIGSTOP, unix.SIGCONT} {
			_ = command.Signal(sig)                          // it may have ended
			_ = unix.Nanosleep(&unix.Timespec{Nsec: 1}, nil) // lets the others run
		}
	}
	if o := r.result(); o.Code != 3 || o.Reason != ByItself {
		t.Errorf("%+v", o)
	}
}
