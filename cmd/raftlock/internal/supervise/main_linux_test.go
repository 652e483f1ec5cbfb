package supervise

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"strconv"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// jobEnv holds a job; who finds it is a supervisor.
const jobEnv = "RAFTLOCK_SUPERVISE_JOB"

// stopGateEnv makes a gate write its pid into the file gate, and stop.
const stopGateEnv = "RAFTLOCK_SUPERVISE_STOP_GATE"

// crashing is the path for which a gate exits as Go does if it cannot start a thread.
const crashing = "/crashing"

// headless is the argument that makes a program whose first thread has ended.
const headless = "headless"

func init() { // which runs on the first thread
	if len(os.Args) > 1 && os.Args[1] == gateMode { // on another thread, as the scheduler sometimes does
		runtime.LockOSThread()
		if os.Args[3] == crashing {
			os.Exit(2)
		}
		if os.Getenv(stopGateEnv) == "true" {
			fd, _ := strconv.Atoi(os.Args[2])
			end := getReady(fd)
			awaitWord(fd)
			_ = os.WriteFile("gate.tmp", fmt.Append(nil, os.Getpid()), 0o600)
			_ = os.Rename("gate.tmp", "gate")
			_ = unix.Tgkill(os.Getpid(), unix.Gettid(), unix.SIGSTOP)
			os.Exit(become(end, os.Args[3], os.Args[4:], os.Stderr))
		}
		go func() { os.Exit(passGate(os.Args[2:], os.Stderr)) }()
		select {}
	}
	if len(os.Args) == 2 && os.Args[1] == traced {
		go exitTraced()
		select {}
	}
	if len(os.Args) == 2 && os.Args[1] == trapped {
		exitAfterTrap()
	}
	if len(os.Args) == 2 && os.Args[1] == trappedOften {
		exitAfterTraps()
	}
	if len(os.Args) != 2 || os.Args[1] != headless {
		return
	}
	signal.Ignore(unix.SIGTERM)
	go func() {
		for range time.Tick(time.Millisecond) {
			stat, _ := os.ReadFile("/proc/self/stat")
			if bytes.Contains(stat, []byte(") Z ")) {
				break
			}
		}
		_ = os.WriteFile("ready", nil, 0o600)
		<-time.After(time.Minute)
		os.Exit(0)
	}()
	_, _, _ = unix.Syscall(unix.SYS_EXIT, 0, 0, 0) // the thread, not the process
}

// traced is the argument that makes a program whose parent traces one of its other threads.
const traced = "traced"

// exitTraced has the parent trace this thread, and exits with 3.
func exitTraced() {
	runtime.LockOSThread()
	var all unix.Sigset_t
	all.Val[0] = ^all.Val[0]
	_ = unix.PthreadSigmask(unix.SIG_BLOCK, &all, nil)                    // a signal would stop the thread
	_, _, _ = unix.RawSyscall(unix.SYS_PTRACE, unix.PTRACE_TRACEME, 0, 0) // the system may forbid it
	_ = os.WriteFile("ready", nil, 0o600)
	unix.Exit(3)
}

// trapped is the argument that makes a program whose parent traces its first thread.
const trapped = "trapped"

// exitAfterTrap has the parent trace this thread, gets a signal, and exits with 3 a little later.
func exitAfterTrap() {
	heard := make(chan os.Signal, 1)
	signal.Notify(heard, unix.SIGUSR1)
	_, _, _ = unix.RawSyscall(unix.SYS_PTRACE, unix.PTRACE_TRACEME, 0, 0) // the system may forbid it
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), unix.SIGUSR1)
	<-heard
	<-time.After(500 * time.Millisecond)
	unix.Exit(3)
}

// trappedOften is the argument that makes a program which has itself traced again and again.
const trappedOften = "trapped-often"

// exitAfterTraps exits with 3 after two seconds.
func exitAfterTraps() {
	for end := Now().Add(2 * time.Second); Now() < end; {
		_, _, _ = unix.RawSyscall(unix.SYS_PTRACE, unix.PTRACE_TRACEME, 0, 0) // the system may forbid it
		_ = unix.Tgkill(os.Getpid(), unix.Gettid(), unix.SIGWINCH)
	}
	unix.Exit(3)
}

// awaitWord returns when a gate may go on. The SIGCONT that follows its start has come by then.
func awaitWord(fd int) {
	for {
		if _, _, err := unix.Recvfrom(fd, make([]byte, 1), unix.MSG_PEEK); !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// mover is the argument that makes a program which joins its parent's group.
const mover = "mover"

func move() error {
	group, err := unix.Getpgid(os.Getppid())
	if err != nil {
		return err
	}
	if err := errors.Join(unix.Setpgid(0, group), os.WriteFile("ready", nil, 0o600)); err != nil {
		return err
	}
	<-time.After(time.Minute)
	return nil
}

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == mover {
		fmt.Fprintln(os.Stderr, "the mover ends:", move())
		os.Exit(1)
	}
	if mode, ok := Hidden(os.Args); ok {
		for _, sig := range mode.Ignore {
			signal.Ignore(sig)
		}
		os.Exit(mode.Run(os.Stdin, os.Stdout, os.Stderr))
	}
	if text := os.Getenv(jobEnv); text != "" {
		if err := work(text); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	if signal.Ignored(os.Interrupt) { // as in a script's background; children would ignore it, too
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	}
	testsize.Parallel(testsize.Raced(8, 16))
	goleak.VerifyTestMain(m)
}

// job is what a supervisor's process is to do.
type job struct {
	Script       string // of a shell
	Path         string // instead of the shell
	Before       string // a script that then becomes the supervisor
	TTL          time.Duration
	Renew        bool // for ever, every tenth of TTL
	RenewOften   bool // with Renew: every pace instead
	LostBefore   bool // the lock is lost before the script starts
	LostLater    bool // the lock is lost when the script has said "ready"
	NoTerminal   bool // also if the tests have one
	OwnMounts    bool // it has a mount namespace of its own
	StopGate     bool // the gate stops before it becomes the script
	Patient      bool
	Grace, Guard time.Duration
}

// outcome is the last line that it says; each line before it is an end that it
// has set.
type outcome struct {
	End    Instant
	Done   bool
	Code   int // exit code, or minus a signal
	Reason Reason
	Error  string
	Late   bool
	Killed string
	At     Instant
}

func work(text string) error {
	var j job
	if err := json.Unmarshal([]byte(text), &j); err != nil {
		return err
	}
	out := json.NewEncoder(os.Stdout)
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1,
		unix.SIGUSR2, unix.SIGWINCH, unix.SIGCONT, unix.SIGTSTP)
	children := make(chan os.Signal, 1)
	signal.Notify(children, unix.SIGCHLD)
	ends, lost := make(chan Instant), make(chan struct{})
	spec := Spec{
		Path: "/bin/sh", Args: []string{"sh", "-c", j.Script}, Env: append(os.Environ(), jobEnv+"=", fmt.Sprint(stopGateEnv, "=", j.StopGate)),
		Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr,
		Name: "jobs", End: Now().Add(j.TTL), Ends: ends, Lost: lost,
		Grace: j.Grace, Guard: j.Guard, Patient: j.Patient, Signals: signals, Children: children, Adopt: true,
		PauseGC: func() func() {
			before := debug.SetGCPercent(-1)
			return func() { debug.SetGCPercent(before) }
		},
		FlushSignals: func() {
			flush := make(chan os.Signal, 1)
			signal.Notify(flush, unix.SIGCONT)
			signal.Stop(flush)
		},
	}
	if j.Path != "" {
		spec.Path = j.Path
	}
	if err := out.Encode(outcome{End: spec.End}); err != nil {
		return err
	}
	if j.Renew {
		go func() {
			every := j.TTL / 10
			if j.RenewOften {
				every = pace
			}
			for range time.Tick(every) {
				end := Now().Add(j.TTL)
				_ = out.Encode(outcome{End: end}) // before it counts
				ends <- end
			}
		}()
	}
	if j.LostBefore {
		close(lost)
	} else if j.LostLater {
		go func() {
			defer close(lost)
			for range time.Tick(10 * time.Millisecond) {
				if _, err := os.Stat("ready"); err == nil {
					return
				}
			}
		}()
	}
	result, err := Run(spec)
	o := outcome{Done: true, Reason: result.Reason, Killed: result.Killed, Late: errors.Is(err, ErrLate), At: Now()}
	if err != nil {
		o.Error = err.Error()
	} else if status := result.State.Sys().(syscall.WaitStatus); status.Signaled() {
		o.Code = -int(status.Signal())
	} else {
		o.Code = result.State.ExitCode()
	}
	return out.Encode(o)
}
