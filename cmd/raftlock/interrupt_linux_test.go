package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/pb"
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

// The command has ended, so it cannot decide what a ^C means.
func TestInterruptDuringTheReleaseEndsTheScript(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	conn, err := grpc.NewClient(f.endpoints(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	noError(t, err)
	defer func() { _ = conn.Close() }()
	for _, line := range []string{"lock a -- true", "lock a -- false", "once a --every 1h -- false", "once a --every 1h -- true"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		noError(t, err)
		p, server := newProgram(t, l.Addr().String(), strings.Fields(line)).start(), grpc.NewServer(grpc.WaitForHandlers(true))
		pb.RegisterRaftLockServer(server, &interruptingProxy{to: pb.NewRaftLockClient(conn), pid: p.Process.Pid})
		go func() { _ = server.Serve(l) }() // until Stop
		if !diesOfInterrupt(p) || f.owner("a") != "" {
			t.Errorf("%s: it ended with %v, holder %q: %s", line, p.ProcessState, f.owner("a"), &p.err)
		}
		server.Stop()
	}
}

// interruptingProxy passes calls on to a member. It sends SIGINT to its client during Release.
type interruptingProxy struct {
	pb.UnimplementedRaftLockServer
	to  pb.RaftLockClient
	pid int
}

func (i *interruptingProxy) Acquire(ctx context.Context, req *pb.AcquireRequest) (*pb.AcquireResponse, error) {
	return i.to.Acquire(ctx, req)
}

func (i *interruptingProxy) Renew(ctx context.Context, req *pb.RenewRequest) (*pb.RenewResponse, error) {
	return i.to.Renew(ctx, req)
}

func (i *interruptingProxy) GetLockInfo(ctx context.Context, req *pb.GetLockInfoRequest) (*pb.GetLockInfoResponse, error) {
	return i.to.GetLockInfo(ctx, req)
}

func (i *interruptingProxy) Release(ctx context.Context, req *pb.ReleaseRequest) (*pb.ReleaseResponse, error) {
	_ = unix.Kill(i.pid, unix.SIGINT) // the exit code shows a failure
	_ = await(ctx, func() bool { return hasTakenItsSignals(i.pid) })
	return i.to.Release(ctx, req)
}

// hasTakenItsSignals reports whether no signal waits for a process.
func hasTakenItsSignals(pid int) bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return err != nil || strings.Contains(string(status), "ShdPnd:\t0000000000000000")
}

// The user must hear of the loss, and the script must end.
func TestInterruptUnderAForcedLockEndsTheScript(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for _, line := range []string{"lock a --ttl 1h", "once a --every 1h --ttl 1h"} {
		p := f.raftlock(append(strings.Fields(line), "--", "sh", "-c", ": >ready; exec sleep 60")...)
		p.Dir = t.TempDir()
		p.start()
		eventually(t, "the command runs", func() bool { return exists(filepath.Join(p.Dir, "ready")) })
		f.ends("release a --force", 0, "")
		send(t, p.Process.Pid, unix.SIGINT)
		if !diesOfInterrupt(p) || !strings.Contains(p.err.String(), "was lost") {
			t.Errorf("%s: it ended with %v: %s", line, p.ProcessState, &p.err)
		}
	}
}

// The read of a certificate hangs, as on a dead mount.
func TestFirstSignalEndsAReadThatHangs(t *testing.T) {
	t.Parallel()
	for _, sig := range []unix.Signal{unix.SIGTERM, unix.SIGINT} {
		fifo := filepath.Join(t.TempDir(), "ca.pem")
		noError(t, unix.Mkfifo(fifo, 0o600))
		p := newProgram(t, "127.0.0.1:1", []string{"lock", "a", "--ca", fifo, "--", "true"}).start()
		ca, err := os.OpenFile(fifo, os.O_WRONLY, 0) // returns when raftlock reads
		noError(t, err)
		send(t, p.Process.Pid, sig)
		if sig == unix.SIGINT && !diesOfInterrupt(p) || sig == unix.SIGTERM && p.end() != 143 {
			t.Errorf("%v: it ended with %v: %s", sig, p.ProcessState, &p.err)
		}
		noError(t, ca.Close())
	}
}

// A shell makes such a pipe for --ca <(command).
func TestPipeAsTLSFileIsNamed(t *testing.T) {
	t.Parallel()
	ca, err := os.ReadFile(newPapers(t, "locks.example").ca)
	noError(t, err)
	for _, line := range []string{"ls --ca /dev/stdin", "ls --cert /dev/stdin --key /dev/stdin"} {
		p := newProgram(t, "127.0.0.1:1", strings.Fields(line))
		p.Stdin = bytes.NewReader(ca)
		if code := p.run(); code != exitUsage || !strings.Contains(p.err.String(), "/dev/stdin is a pipe") {
			t.Errorf("%s: exit code %d: %s", line, code, &p.err)
		}
	}
}

// The command lies on a dead mount: FUSE without a server.
func TestWaitEndsASearchThatHangs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const mount = `exec 9<>/dev/fuse && mount -i -t fuse -o fd=9,rootmode=40000,user_id=0,group_id=0 dead "$0" && exec "$@"`
	probe := exec.Command("sh", "-c", mount, dir, "true")
	probe.SysProcAttr = &unix.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("mount FUSE: %v: %s", err, out)
	}
	p := newProgram(t, "127.0.0.1:1", []string{"lock", "a", "--wait", "1ms", "--", filepath.Join(dir, "job")})
	p.Path, p.Args, p.SysProcAttr = probe.Path, append([]string{"sh", "-c", mount, dir}, p.Args...), probe.SysProcAttr
	if code := p.run(); code != exitNoCluster || !strings.Contains(p.err.String(), "hangs") {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

// A SIGQUIT comes while a certificate is read. Go must not answer it with a dump.
func TestEarlySIGQUITGivesNoDump(t *testing.T) {
	t.Parallel()
	fifo := filepath.Join(t.TempDir(), "ca.pem")
	noError(t, unix.Mkfifo(fifo, 0o600))
	p := newProgram(t, "127.0.0.1:1", []string{"lock", "a", "--ca", fifo, "--", "true"}).start()
	ca, err := os.OpenFile(fifo, os.O_WRONLY, 0) // returns when raftlock reads
	noError(t, err)
	send(t, p.Process.Pid, unix.SIGQUIT)
	eventually(t, "raftlock has got the signal", func() bool { return hasTakenItsSignals(p.Process.Pid) })
	noError(t, os.Remove(fifo))
	noError(t, ca.Close())
	if code := p.end(); code != exitUsage { // the file was empty
		t.Errorf("exit code %d: %.200s", code, &p.err)
	}
}

// A SIGQUIT comes during the last message, which is too long for its pipe.
func TestLateSIGQUITGivesNoDump(t *testing.T) {
	t.Parallel()
	said, log, err := os.Pipe()
	noError(t, err)
	defer func() { _ = said.Close() }()
	size, err := unix.FcntlInt(log.Fd(), unix.F_SETPIPE_SZ, 1)
	noError(t, err)
	p := newProgram(t, "127.0.0.1:1", []string{"lock", "a", "--", strings.Repeat("x", size+1)})
	p.Stderr = log
	p.start()
	noError(t, log.Close())
	_, err = said.Read(make([]byte, 1))
	noError(t, err)
	send(t, p.Process.Pid, unix.SIGQUIT)
	eventually(t, "raftlock has got the signal", func() bool { return hasTakenItsSignals(p.Process.Pid) })
	_, err = io.Copy(io.Discard, said)
	noError(t, err)
	if code := p.end(); code != exitNotFound {
		t.Errorf("exit code %d", code)
	}
}

// The command has ended, so it cannot decide what a ^C means. A process that it has left still runs.
func TestInterruptWhileLeftoversAreEndedEndsTheScript(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	// A background job of sh ignores SIGINT. SIGUSR1 ends it.
	const script = `(trap ': >ending' TERM; : >ready; while :; do sleep 0.02; done) & until [ -e ready ]; do sleep 0.02; done; exit $0`
	for _, line := range []string{"lock a", "once a --every 1h"} {
		for _, code := range []string{"0", "3"} {
			p := f.raftlock(append(strings.Fields(line), "--ttl", "1h", "--kill-after", "1m", "--", "sh", "-c", script, code)...)
			p.Dir = t.TempDir()
			p.start()
			eventually(t, "the leftover has got SIGTERM", func() bool { return exists(filepath.Join(p.Dir, "ending")) })
			send(t, p.Process.Pid, unix.SIGINT)
			eventually(t, "raftlock has got the signal", func() bool { return hasTakenItsSignals(p.Process.Pid) })
			send(t, p.Process.Pid, unix.SIGUSR1)
			if !diesOfInterrupt(p) || f.owner("a") != "" {
				t.Errorf("%s, exit %s: it ended with %v, holder %q: %s", line, code, p.ProcessState, f.owner("a"), &p.err)
			}
		}
	}
}
