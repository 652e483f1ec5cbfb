package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/client"
)

// fullPipe is a pipe that nobody reads. The next write to it blocks.
func fullPipe(t *testing.T) *os.File {
	t.Helper()
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	unread, pipe := os.NewFile(uintptr(fds[0]), "unread"), os.NewFile(uintptr(fds[1]), "full")
	t.Cleanup(func() { _, _ = unread.Close(), pipe.Close() })
	size, err := unix.FcntlInt(pipe.Fd(), unix.F_GETPIPE_SZ, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pipe.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	return pipe
}

// servesWith starts the member n1 with these outputs, and waits until it grants a lock.
func servesWith(t *testing.T, out, log io.Writer) *crew {
	t.Helper()
	c := newCrew(t, 1)
	p := newProgram(t, "", []string{
		"serve", "--name", "n1", "--standalone", "--data-dir", c.dir, "--listen-client", c.clients["n1"], "--tick-interval", "15ms",
	})
	p.Stdout, p.Stderr = out, log
	c.runs["n1"] = p.start()
	locks := c.dial()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	eventually(t, "the member grants a lock", func() bool {
		_, err := locks.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "c"})
		return err == nil || p.ended()
	})
	if p.ended() {
		t.Fatalf("the member has ended: %v", log)
	}
	return c
}

func TestServeWhoseLogIsNotRead(t *testing.T) {
	t.Parallel()
	pipe := fullPipe(t)
	servesWith(t, pipe, pipe).stop("n1")
}

func TestServeWithAFullOutput(t *testing.T) {
	t.Parallel()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skipf("this machine has no device that is always full: %v", err)
	}
	defer full.Close()
	log := &lines{}
	c := servesWith(t, full, log)
	eventually(t, "the log says why the ready line is missing", func() bool { return strings.Contains(log.String(), syscall.ENOSPC.Error()) })
	c.stop("n1")
}

// A member that fails must exit, so that it is restarted, also if it cannot say why.
func TestServeExitsThoughItsLogIsNotRead(t *testing.T) {
	t.Parallel()
	p := newProgram(t, "", []string{"serve", "--name", "n1", "--standalone", "--data-dir", filepath.Join(os.DevNull, "d")})
	p.Stderr = fullPipe(t)
	if code := p.run(); code != exitFailed {
		t.Errorf("exit code %d, want %d", code, exitFailed)
	}
}
