package supervise

import (
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// child is the command, first as a gate, as its parent sees it.
type child struct {
	cmd  *exec.Cmd
	gate *gate
	pid  int // and its group

	// events gets the signal each time the child is stopped. It is closed when
	// the child has ended; until reap, its number is not given to another.
	events chan unix.Signal
	// killedBy is the signal that has ended the child, or 0. Read it only after events is closed.
	killedBy unix.Signal
}

func startChild(spec Spec) (*child, error) {
	cmd, g, far, err := newGate(spec.Path, spec.Args)
	if err != nil {
		return nil, err
	}
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = spec.Env, spec.Stdin, spec.Stdout, spec.Stderr
	cmd.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	c := &child{cmd: cmd, gate: g, events: make(chan unix.Signal)}
	started := make(chan error)
	go c.keep(started)
	err = <-started
	if e := far.Close(); err == nil {
		err = e
	}
	if err != nil {
		g.close()
		return nil, fmt.Errorf("start the command: %w", err)
	}
	c.pid = cmd.Process.Pid
	return c, nil
}

// keep starts the child and tells what becomes of it. It has its thread for
// itself: fork blocks signals on it, and the child may make it its tracer.
func (c *child) keep(started chan<- error) {
	runtime.LockOSThread()
	defer close(c.events)
	err := c.fork()
	started <- err
	if err != nil {
		return
	}
	pid := c.cmd.Process.Pid
	for {
		var info unix.Siginfo
		err := unix.Waitid(unix.P_PID, pid, &info, unix.WEXITED|unix.WSTOPPED|unix.WNOWAIT, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if info.Code == cldKilled || info.Code == cldDumped {
			c.killedBy = unix.Signal(changeOf(&info).status)
		}
		if err != nil || info.Code != cldStopped && info.Code != cldTrapped {
			return
		}
		// Take note of a stop, and of nothing else. It may be a newer one, or none.
		if unix.Waitid(unix.P_PID, pid, &info, unix.WSTOPPED|unix.WNOHANG, nil) != nil {
			continue
		}
		switch by := changeOf(&info).status; info.Code {
		case cldStopped:
			c.events <- unix.Signal(by)
		case cldTrapped: // it has called PTRACE_TRACEME: let it go on, with its signal
			_, _, _ = unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_DETACH, uintptr(pid), 0, uintptr(by), 0, 0) // ESRCH: it was killed
		}
	}
}

// fork starts the gate. For a moment it is in this process's group, and may get a ^Z. If that
// stopped it before its exec, Start would never return. So it starts with such signals blocked.
func (c *child) fork() error {
	if err := startBlocking(c.cmd, jobStops()); err != nil {
		return err
	}
	_ = unix.Kill(c.cmd.Process.Pid, unix.SIGCONT) // drops a pending stop: this process has got it too
	return nil
}

// startBlocking starts a process with some signals blocked. The caller must be locked to its thread.
func startBlocking(cmd *exec.Cmd, signals *unix.Sigset_t) error {
	var before unix.Sigset_t
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, signals, &before); err != nil {
		return fmt.Errorf("block signals: %w", err)
	}
	defer func() { _ = unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil) }() // the same call has just worked
	return startAndContinue(cmd)
}

// startAndContinue starts a process that leaves this process's group. A SIGSTOP for the group
// may stop it just as it leaves, and the SIGCONT for the group then misses it. Start would
// wait for its exec for ever.
func startAndContinue(cmd *exec.Cmd) error {
	started := make(chan struct{})
	var helper sync.WaitGroup
	defer helper.Wait()
	defer close(started)
	helper.Go(func() {
		for ticks := time.Tick(5 * pace); ; {
			select {
			case <-started:
				return
			case <-ticks:
				continueForks()
			}
		}
	})
	return cmd.Start()
}

// continueForks continues the stopped children that still run this program.
func continueForks() {
	table, _ := processes() // after an error it is empty, and the next look may succeed
	for _, p := range table {
		if p.parent == os.Getpid() && p.mayBeStopped() && runsThisProgram(p.pid) {
			_ = unix.Kill(p.pid, unix.SIGCONT) // it is our child, so it is there
		}
	}
}

// jobStops are the signals with which a terminal stops a job.
func jobStops() *unix.Sigset_t {
	var set unix.Sigset_t
	set.Val[0] = 1<<(unix.SIGTSTP-1) | 1<<(unix.SIGTTIN-1) | 1<<(unix.SIGTTOU-1)
	return &set
}

// CLD_KILLED, CLD_DUMPED, CLD_TRAPPED and CLD_STOPPED, which package unix does not have.
const (
	cldKilled  = 2
	cldDumped  = 3
	cldTrapped = 4
	cldStopped = 5
)

// change is the part of a siginfo_t that tells of a child. Package unix does not show it.
type change struct{ pid, uid, status int32 }

// changeOf finds it after the header and a pointer's alignment.
func changeOf(info *unix.Siginfo) change {
	const header = 3 * unsafe.Sizeof(int32(0))
	const align = unsafe.Sizeof(uintptr(0))
	return *(*change)(unsafe.Add(unsafe.Pointer(info), (header+align-1)/align*align))
}

// reap lets go of a child that has ended, and says how.
func (c *child) reap() (*os.ProcessState, error) {
	c.gate.close()
	err := c.cmd.Wait()
	if _, ended := errors.AsType[*exec.ExitError](err); err != nil && !ended {
		return nil, fmt.Errorf("wait for the command: %w", err)
	}
	if c.gate.unread && c.cmd.ProcessState.Exited() { // a signal would have ended the command, too
		return nil, fmt.Errorf("start the command: raftlock's launcher process crashed (%v)", c.cmd.ProcessState)
	}
	return c.cmd.ProcessState, nil
}

// groupRuns reports whether a child of this process runs in the command's group. It asks the
// kernel, which also knows those that /proc hides. Without WEXITED, children that have ended do not count.
func (c *child) groupRuns() bool {
	var info unix.Siginfo
	return unix.Waitid(unix.P_PGID, c.pid, &info, unix.WSTOPPED|unix.WNOHANG|unix.WNOWAIT, nil) == nil
}

// reapTraced takes note of the end of threads that have called PTRACE_TRACEME. Only the
// parent can do that, and until then their process does not end. It asks the kernel: /proc
// leaves out threads while others end. The command's first thread is left for reap.
func (c *child) reapTraced() {
	const onlyTraced = math.MinInt32 // __WCLONE as an int: it excludes ordinary children
	for {
		var info unix.Siginfo
		err := unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT|onlyTraced, nil)
		id := int(changeOf(&info).pid)
		if err != nil || id == 0 || id == c.pid {
			return
		}
		if _, err := unix.Wait4(id, nil, unix.WNOHANG|unix.WALL, nil); err != nil {
			return
		}
	}
}
