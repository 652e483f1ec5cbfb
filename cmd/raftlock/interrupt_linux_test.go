package main

import (
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// After a ^C, bash goes on with its script unless its child has died of that signal.
func TestInterruptDuringTheWaitEndsTheScript(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.occupy("a")
	for _, line := range []string{"lock a -- true", "once a --every 1h -- true"} {
		p := f.raftlock(strings.Fields(line)...).start()
		eventually(t, "it waits", func() bool { return f.waiters("a") == 1 })
		send(t, p.Process.Pid, unix.SIGINT)
		if !diesOfInterrupt(p) || !strings.Contains(p.err.String(), "interrupt while waiting for the lock a") {
			t.Errorf("%s: it ended with %v: %s", line, p.ProcessState, &p.err)
		}
		eventually(t, "it does not wait any more", func() bool { return f.waiters("a") == 0 })
	}
}

// A command that handles the signal decides whether the script goes on.
func TestHandledInterruptKeepsItsExitCode(t *testing.T) {
	t.Parallel()
	p := newFleet(t, 1, nil).raftlock("lock", "a", "--", "sh", "-c", "trap 'exit 130' INT; kill -INT $PPID; while :; do sleep 0.1; done")
	if code := p.run(); code != exitInterrupted {
		t.Errorf("it ended with %v: %s", p.ProcessState, &p.err)
	}
}

// A ^C reaches every process of the job. If dieOf starts a child, a second ^C can crash raftlock,
// and bash goes on with its script. strace sends that signal to each process that tries to exit.
func TestSecondInterruptDoesNotCrash(t *testing.T) {
	t.Parallel()
	strace := exec.Command("strace", "-o", os.DevNull, "true")
	if err := strace.Run(); err != nil {
		t.Skipf("strace does not work here: %v", err)
	}
	p := newProgram(t, "", nil)
	p.Env = append(p.Env, asEnv+"=interrupted")
	p.Path, p.Args = strace.Path, []string{"strace", "-f", "-o", os.DevNull, "-e", "inject=exit_group:error=EINTR:signal=SIGINT", p.Path}
	if !diesOfInterrupt(p.start()) { // strace ends as its program does
		t.Errorf("it ended with %v: %s", p.ProcessState, &p.err)
	}
}

// diesOfInterrupt waits for the end of a program, and reports whether SIGINT has ended it.
func diesOfInterrupt(p *program) bool {
	p.end()
	return p.ProcessState.Sys().(interface{ Signal() unix.Signal }).Signal() == unix.SIGINT
}

// A SIGTERM may come while a certificate is read. It must not be taken for a ^C.
//
// It is not parallel: this process gets the signal.
func TestEarlySIGTERMIsNoInterrupt(t *testing.T) {
	ctx, stop := signal.NotifyContext(t.Context(), unix.SIGINT, unix.SIGTERM) // as main does
	defer stop()
	send(t, os.Getpid(), unix.SIGTERM)
	<-ctx.Done()
	for _, line := range []string{"lock a -- true", "once a --every 1h -- true"} {
		if code, err := execute(ctx, strings.Fields(line), io.Discard, io.Discard); code != 143 {
			t.Errorf("%s: exit code %d: %v", line, code, err)
		}
	}
}
