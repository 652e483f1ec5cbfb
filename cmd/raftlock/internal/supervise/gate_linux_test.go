package supervise

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Shells, env and flock run a script without #! with /bin/sh. A foreign binary is no script.
func TestScriptWithoutInterpreter(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]outcome{
		`test "$1" = -c && exit 7`: {Code: 7},
		"exit 7\n\x00":             {Code: 7}, // an archive may follow the script
		"\x7fELF\x02\x00\nexit 7":  {Error: "exec format error"},
	} {
		// A child that another test forks could inherit a file that is open for writing, and keep it busy.
		path := filepath.Join(t.TempDir(), "program")
		write := exec.Command("sh", "-c", `cat >"$0" && chmod +x "$0"`, path)
		write.Stdin = strings.NewReader(content)
		if err := write.Run(); err != nil {
			t.Fatal(err)
		}
		if o := start(t, job{Path: path, TTL: long}).result(); o.Code != want.Code || !strings.HasSuffix(o.Error, want.Error) {
			t.Errorf("%q: %+v", content, o)
		}
	}
}

// Near a limit on tasks, the gate may crash. Its exit code is not the command's.
func TestCrashOfTheGateIsAnError(t *testing.T) {
	t.Parallel()
	if o := start(t, job{Path: crashing, TTL: long}).result(); !strings.Contains(o.Error, "start the command") {
		t.Errorf("%+v", o)
	}
}

// A ^Z may stop the gate before it has become the command. The supervisor must go on with its work.
func TestStoppedGateIsContinued(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]outcome{
		"/bin/sh":  {Code: 5},
		"/no/such": {Error: "execute /no/such: no such file or directory"},
	} {
		r := start(t, job{Path: path, Script: "exit 5", TTL: long, StopGate: true, NoTerminal: true})
		r.hears("gate")
		gate := r.pidIn("gate")
		eventually(t, "the gate is stopped", func() bool { return r.child(gate).state == 'T' })
		r.kill(unix.SIGCONT)
		if o := r.result(); o.Code != want.Code || o.Error != want.Error {
			t.Errorf("%s: %+v", path, o)
		}
	}
}

// An exec may take long, as on a network file system. The supervisor must go on with its work.
func TestSlowExecIsSupervised(t *testing.T) {
	t.Parallel()
	for _, want := range []Reason{ByItself, LockLost} {
		program, awaited := leasedProgram(t)
		r := start(t, job{Path: program, TTL: long, LostLater: true, NoTerminal: true})
		eventually(t, "the exec waits", awaited)
		if want == ByItself {
			r.kill(unix.SIGTERM)
		} else if err := os.WriteFile(filepath.Join(r.dir, "ready"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if o := r.result(); o.Reason != want || o.Code >= 0 || o.Error != "" {
			t.Errorf("%+v, want the reason %d and a signal", o, want)
		}
	}
}

// A signal during a slow exec reaches the gate. It must do there what it does to a command
// that has just started.
func TestSignalDuringASlowExec(t *testing.T) {
	t.Parallel()
	for _, sig := range []unix.Signal{unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2} {
		program, awaited := leasedProgram(t)
		r := start(t, job{Path: program, TTL: long, NoTerminal: true})
		eventually(t, "the exec waits", awaited)
		r.kill(sig)
		if o := r.result(); o.Code != -int(sig) || o.Error != "" {
			t.Errorf("%+v, want an end by %v", o, sig)
		}
	}
}

// leasedProgram makes a program whose exec waits for a lease. awaited reports whether one waits.
func leasedProgram(t *testing.T) (path string, awaited func() bool) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "program")
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o700)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	if _, err := unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skip("no leases here: ", err)
	}
	return path, func() bool {
		lease, err := unix.FcntlInt(file.Fd(), unix.F_GETLEASE, 0)
		return err == nil && lease != unix.F_WRLCK
	}
}

// This is the same promise without a race. The command must not inherit the blocked signals.
func TestOnlyTheGateBlocksStops(t *testing.T) {
	t.Parallel()
	blocked := func(file string) uint64 {
		status, _ := os.ReadFile(file)
		_, rest, _ := strings.Cut(string(status), "SigBlk:")
		var mask uint64
		if _, err := fmt.Sscanf(rest, "%x", &mask); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		return mask >> (unix.SIGTSTP - 1) & 0b111 // and SIGTTIN and SIGTTOU
	}
	r := start(t, job{Script: "exec cat /proc/self/status >status", TTL: long, StopGate: true, NoTerminal: true})
	r.hears("gate")
	gate := r.pidIn("gate")
	eventually(t, "the gate is stopped", func() bool { return r.child(gate).state == 'T' })
	if mask := blocked(fmt.Sprintf("/proc/%d/status", gate)); mask != 0b111 {
		t.Errorf("the gate blocks %03b", mask)
	}
	r.kill(unix.SIGCONT)
	r.result()
	if mask := blocked(filepath.Join(r.dir, "status")); mask != 0 {
		t.Errorf("the command blocks %03b", mask)
	}
}

// Go handles a signal on any thread. The gate's exec ends that thread, and the signal would be lost.
func TestGateCatchesNoSignalOfTheCommand(t *testing.T) {
	c, err := startChild(Spec{Path: "/bin/true", Args: []string{"true"}, Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = c.cmd.Process.Kill() // it is not reaped, so it is there
		for range c.events {
		}
		_, _ = c.reap() // the status is known
	}()
	<-c.gate.ready
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.pid)) // an error fails the scan
	_, rest, _ := strings.Cut(string(status), "SigCgt:")
	var caught uint64
	_, err = fmt.Sscanf(rest, "%x", &caught)
	for _, sig := range []unix.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM, 35, 64} {
		if err != nil || caught&(1<<(sig-1)) != 0 {
			t.Errorf("a ready gate catches %v (%v)", sig, err)
		}
	}
}

// On a busy machine, a signal is passed on to a gate that has not become the command yet.
func TestSignalDuringASlowStartOfTheGate(t *testing.T) {
	t.Parallel()
	for _, sig := range []unix.Signal{unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2} {
		r := start(t, job{Script: "exit 5", TTL: long, StopGate: true, NoTerminal: true})
		r.hears("gate")
		gate := r.pidIn("gate")
		eventually(t, "the gate is stopped", func() bool { return r.child(gate).state == 'T' })
		r.kill(sig)
		eventually(t, "the signal is passed on", func() bool { return firstPending(gate, sig) != 0 })
		r.kill(unix.SIGCONT)
		if o := r.result(); o.Code != -int(sig) || o.Error != "" {
			t.Errorf("%+v, want an end by %v", o, sig)
		}
	}
}

// A supervisor was stopped over the end, before it gave its first order. The watchdog then
// says that it is armed, and that may be heard before the loss.
func TestGateStaysShutAfterTheEnd(t *testing.T) {
	t.Parallel()
	unread, orders, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = unread.Close(), orders.Close() }()
	said := make(chan string, 1)
	said <- saidArmed
	s := byHand(t, orders, said)
	_, g, far, err := newGate("/bin/true", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	_ = far.Close()
	s.child, s.end = &child{gate: g}, Now()
	if err := s.release(); !errors.Is(err, ErrLate) {
		t.Errorf("the gate was opened after the end: got %v, want %v", err, ErrLate)
	}
}

// A stopped gate does not notice that its socket is closed. A supervisor that waited for it
// would hear no signal, and its lock would be renewed for ever.
func TestFailedStartEndsAStoppedGate(t *testing.T) {
	c, err := startChild(Spec{Path: "/bin/true", Args: []string{"true"}, Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.cmd.Process.Kill() }()
	s := &supervisor{child: c}
	if s.dog, err = startWatchdog(os.Stderr); err != nil {
		t.Fatal(err)
	}
	if s.alarm, err = newAlarm(); err != nil {
		t.Fatal(err)
	}
	if err := unix.Kill(c.pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	<-c.events
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		s.abandon()
	}()
	select {
	case <-returned:
	case <-time.After(patience):
		t.Error("it waits for the gate")
	}
}

// On a busy machine, the gate may start later than the watchdog. It must get no signal,
// and not the terminal, until it is ready.
func TestSlowGateIsWaitedFor(t *testing.T) {
	t.Parallel()
	said, ends, armed := make(chan string), make(chan Instant), make(chan error)
	s := startingByHand(t, said)
	s.end, s.Ends, s.child.gate.ready = Now().Add(long), ends, make(chan struct{})
	go func() { armed <- s.arm() }()
	said <- saidArmed
	select {
	case err := <-armed:
		t.Fatalf("it goes on before the gate is ready: %v", err)
	case ends <- Now():
	}
	close(s.child.gate.ready)
	if err := <-armed; err != nil {
		t.Error(err)
	}
}
