package main

import (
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

// diesOfInterrupt waits for the end of a program, and reports whether SIGINT has ended it.
func diesOfInterrupt(p *program) bool {
	p.end()
	return p.ProcessState.Sys().(interface{ Signal() unix.Signal }).Signal() == unix.SIGINT
}
