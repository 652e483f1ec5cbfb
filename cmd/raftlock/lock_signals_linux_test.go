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
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/lockrun"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/poll"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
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
	if code := p.run(); code != exit.Interrupted {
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
	return p.ProcessState.Sys().(syscall.WaitStatus).Signal() == unix.SIGINT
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
	_ = poll.Until(ctx, func() bool { return hasTakenItsSignals(i.pid) })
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
		if code := p.run(); code != exit.Usage || !strings.Contains(p.err.String(), "/dev/stdin is a pipe") {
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
	if code := p.run(); code != exit.NoCluster || !strings.Contains(p.err.String(), "is stalled") {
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
	if code := p.end(); code != exit.Usage { // the file was empty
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
	if code := p.end(); code != exit.NotFound {
		t.Errorf("exit code %d", code)
	}
}

// The command has ended, so it cannot decide what a ^C means. A process that it has left still runs.
func TestInterruptWhileLeftoversAreEndedEndsTheScript(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	f := newFleet(t, 1, nil)
	// A background job of sh ignores SIGINT. SIGUSR1 ends it.
	const script = `(trap ': >ending' TERM; : >ready; while :; do sleep 0.02; done) & until [ -e ready ]; do sleep 0.02; done; exit $0`
	for _, line := range []string{"lock a", "once a --every 1h"} {
		for _, code := range []string{"3", "0"} { // after its success, once would not run again
			p := f.raftlock(append(strings.Fields(line), "--ttl", "1h", "--kill-after", "1m", "--linger", "0s", "--", "sh", "-c", script, code)...)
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

// Signals end the wait for a lock, and go to the command once that runs.
func TestLockSignals(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, nil)
	dir := t.TempDir()
	first := f.raftlock("lock", "a", "--", "sh", "-c", "trap 'exit 9' USR1; touch "+dir+"/ready; while :; do sleep 0.1; done").start()
	eventually(t, "the command runs", func() bool { return exists(filepath.Join(dir, "ready")) })
	for sig, want := range map[unix.Signal]int{unix.SIGINT: -1, unix.SIGTERM: 143, unix.SIGHUP: 129} {
		waits := f.raftlock("lock", "a", "--", "touch", dir+"/wrong").start()
		eventually(t, "it waits", func() bool { return f.waiters("a") == 1 })
		if err := waits.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
		if code := waits.end(); code != want || !strings.Contains(waits.err.String(), "while waiting for the lock a") {
			t.Errorf("%v: exit code %d: %s", sig, code, waits.err.String())
		}
		eventually(t, "it does not wait any more", func() bool { return f.waiters("a") == 0 })
	}
	if err := first.Process.Signal(unix.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	if code := first.end(); code != 9 {
		t.Errorf("exit code %d: %s", code, first.err.String())
	}
	if exists(filepath.Join(dir, "wrong")) {
		t.Error("a command ran without its lock")
	}
}

// A signal that comes before the wait, while a certificate is read say, ends the
// program all the same.
func TestLockSignalBeforeTheWait(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // as main does at a signal
	file := filepath.Join(t.TempDir(), "ran")
	var out, errOut bytes.Buffer
	code := run(ctx, []string{"lock", "a", "--endpoints", f.endpoints(), "--", "touch", file}, &out, &errOut)
	if code != exit.Interrupted || exists(file) {
		t.Errorf("exit code %d, ran %t: %s", code, exists(file), errOut.String())
	}
}

// A SIGSTOP for the job may stop a fork, which blocks one processor. Another must continue it.
func TestSIGSTOPDuringTheForkOnOneProcessor(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	f := newFleet(t, 1, nil)
	for range 60 { // few rounds hit the moment
		p := f.raftlock("lock", "a", "--ttl", "10m", "--", "true")
		p.Env = append(p.Env, "GOMAXPROCS=1")
		p.SysProcAttr = &unix.SysProcAttr{Setsid: true}
		p.start()
		for limit := time.Now().Add(patience); !p.ended() && time.Now().Before(limit); {
			_ = unix.Kill(-p.Process.Pid, unix.SIGSTOP) // it may have ended
			_ = unix.Kill(-p.Process.Pid, unix.SIGCONT)
		}
		if code := p.end(); code != 0 {
			t.Fatalf("exit code %d: %s", code, &p.err)
		}
	}
}

// Signals wait while the watchdog starts. Many others must not take the place of a SIGTERM.
func TestOtherSignalsLeaveRoomForSIGTERM(t *testing.T) {
	t.Parallel()
	signals := append(slices.Repeat([]unix.Signal{unix.SIGCONT}, 2*lockrun.SignalRoom), unix.SIGTERM)
	if code := signalDuringStart(t, signals...); code != 143 {
		t.Errorf("exit code %d", code)
	}
}

// The last of many signals that wait while the watchdog starts is passed on, too.
func TestLockPassesOnManyWaitingSignals(t *testing.T) {
	t.Parallel()
	signals := append(slices.Repeat([]unix.Signal{unix.SIGCONT}, 40), unix.SIGUSR1)
	if code := signalDuringStart(t, signals...); code != 128+int(unix.SIGUSR1) {
		t.Errorf("exit code %d", code)
	}
}

// Signals keep their order. Otherwise a ^Z could overtake a ^C, and stop a command that should end.
func TestLockPassesOnSignalsInOrder(t *testing.T) {
	t.Parallel()
	// The first signal that ends a process decides its status.
	if code := signalDuringStart(t, unix.SIGHUP, unix.SIGUSR1); code != 128+int(unix.SIGHUP) {
		t.Errorf("exit code %d", code)
	}
}

// A signal for the whole job can also reach a watchdog that does not ignore it yet. That is no failure.
func TestSignalThatAlsoEndsTheStartingWatchdog(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for line, sig := range map[string]unix.Signal{
		"lock a -- true": unix.SIGTERM, "once a --every 1h -- true": unix.SIGTERM, "lock a --try -- true": unix.SIGUSR1,
	} {
		slow := filepath.Join(t.TempDir(), "slow")
		p := f.raftlock(strings.Fields(line)...)
		p.Env = append(p.Env, slowEnv+"="+slow)
		p.start()
		eventually(t, "the watchdog starts", func() bool { return pidIn(slow) != 0 })
		send(t, p.Process.Pid, sig)
		eventually(t, "raftlock has got the signal", func() bool {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
			return bytes.Contains(status, []byte("ShdPnd:\t0000000000000000"))
		})
		send(t, pidIn(slow), unix.SIGTERM) // SIGUSR1 ends it only during the fork
		if code := p.end(); code != exit.Signal+int(sig) || f.owner("a") != "" {
			t.Errorf("%s: exit code %d, holder %q: %s", line, code, f.owner("a"), &p.err)
		}
	}
}

// systemd, for one, takes SIGRTMIN+3 as the order to halt.
func TestLockPassesOnRealTimeSignals(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for _, sig := range []int{35, 64} {
		p := f.raftlock("lock", "a", "--", "sh", "-c", fmt.Sprintf("kill -%d $PPID; exec sleep 10", sig))
		if code := p.run(); code != exit.Signal+sig {
			t.Errorf("signal %d: exit code %d: %s", sig, code, &p.err)
		}
	}
}

// signalDuringStart sends signals to raftlock lock while its watchdog starts, and returns the exit code.
func signalDuringStart(t *testing.T, signals ...unix.Signal) int {
	t.Helper()
	slow := filepath.Join(t.TempDir(), "slow")
	p := newFleet(t, 1, nil).raftlock("lock", "a", "--", "sleep", "600")
	p.Env = append(p.Env, slowEnv+"="+slow)
	p.start()
	eventually(t, "the watchdog starts", func() bool { return exists(slow) })
	// Signals that come at once may merge, or change places. So they are spread over a second.
	// A busy machine catches up: the watchdog must start within ten.
	began := time.Now()
	for i, sig := range signals {
		send(t, p.Process.Pid, sig)
		next := time.Second * time.Duration(i+1) / time.Duration(len(signals))
		pause := unix.NsecToTimespec(int64(next - time.Since(began)))
		_ = unix.Nanosleep(&pause, nil) // a timer of Go is too coarse; EINVAL: it is late
	}
	if err := os.Remove(slow); err != nil {
		t.Fatal(err)
	}
	return p.end()
}

func TestLockPassesOnAResize(t *testing.T) {
	t.Parallel()
	ready := filepath.Join(t.TempDir(), "ready")
	p := newFleet(t, 1, nil).raftlock("lock", "a", "--", "sh", "-c", "trap 'exit 42' WINCH; touch "+ready+"; while :; do sleep 0.05; done").start()
	eventually(t, "the command runs", func() bool { return exists(ready) })
	send(t, p.Process.Pid, unix.SIGWINCH)
	if code := p.end(); code != 42 {
		t.Errorf("exit code %d", code)
	}
}

// A command and its raftlock that both got SIGINT both die of it, as ^C in a
// shell's script needs.
func TestLockDiesOfInterrupt(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, nil)
	dir := t.TempDir()
	p := f.raftlock("lock", "a", "--", "sh", "-c", "touch "+dir+"/ready; exec sleep 60").start()
	eventually(t, "the command runs", func() bool { return exists(filepath.Join(dir, "ready")) })
	if err := p.Process.Signal(unix.SIGINT); err != nil {
		t.Fatal(err)
	}
	p.end()
	if status := p.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != unix.SIGINT {
		t.Errorf("it ended with %v: %s", p.ProcessState, p.err.String())
	}
	eventually(t, "the lock is free", func() bool { return f.owner("a") == "" })
}

// Another thread may handle the signal. If the exit comes first, bash goes on with its script.
func TestExitDoesNotOvertakeTheInterrupt(t *testing.T) {
	t.Parallel()
	for range 5 {
		p := newProgram(t, "", nil)
		p.Env = append(p.Env, asEnv+"=interrupted")
		p.run()
		if status := p.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != unix.SIGINT {
			t.Fatalf("it ended with %v: %s", p.ProcessState, &p.err)
		}
	}
}

// What raftlock was started to ignore, as by nohup, its command ignores too.
func TestLockIgnoredSignals(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	p := f.raftlock("lock", "a", "--", "sh", "-c", "kill -HUP $$; kill -INT $$; exit 5")
	p.Args = append([]string{"sh", "-c", `trap "" HUP INT; exec "$0" "$@"`}, p.Args...)
	p.Path = "/bin/sh"
	if code := p.run(); code != 5 {
		t.Errorf("exit code %d: %v %s", code, p.ProcessState, p.err.String())
	}
}

// In a container, raftlock may be process 1. The kernel then drops a signal that would end it.
func TestInterruptOfTheFirstProcess(t *testing.T) {
	t.Parallel()
	unshare := []string{"unshare", "--pid", "--fork", "--mount-proc"}
	probe := exec.Command(unshare[0], append(unshare[1:], "true")...)
	if err := probe.Run(); err != nil {
		t.Skip("only root can make a PID namespace: ", err)
	}
	p := newFleet(t, 1, nil).raftlock("lock", "a", "--", "sh", "-c", "kill -INT 1; exec sleep 60")
	p.Path, p.Args = probe.Path, append(unshare, p.Args...)
	if code := p.run(); code != exit.Interrupted {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

// A signal often comes twice: timeout sends it to its child, and to the group. The second one
// must not cut off the withdrawal. A grant that is on its way would stay for its TTL.
func TestSecondSignalDoesNotCutOffTheWithdrawal(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := newProgram(t, l.Addr().String(), []string{"lock", "a", "--", "true"}).start()
	member, server := &signallingMember{pid: p.Process.Pid}, grpc.NewServer(grpc.WaitForHandlers(true))
	pb.RegisterRaftLockServer(server, member)
	go func() { _ = server.Serve(l) }() // until Stop
	defer server.Stop()
	if code := p.end(); code != 128+int(unix.SIGTERM) {
		t.Errorf("%v: %s", p.ProcessState, &p.err)
	}
}

// signallingMember sends SIGTERM to its client during Acquire, and again during the withdrawal.
type signallingMember struct {
	pb.UnimplementedRaftLockServer
	pid int
}

func (m *signallingMember) Acquire(ctx context.Context, _ *pb.AcquireRequest) (*pb.AcquireResponse, error) {
	_ = unix.Kill(m.pid, unix.SIGTERM) // the exit code shows a failure
	<-ctx.Done()
	return nil, status.Error(codes.Canceled, "no answer")
}

func (m *signallingMember) CancelWait(ctx context.Context, _ *pb.CancelWaitRequest) (*pb.CancelWaitResponse, error) {
	<-time.After(100 * time.Millisecond) // the client has begun to close by then
	_ = unix.Kill(m.pid, unix.SIGTERM)
	<-ctx.Done()
	return nil, status.Error(codes.Canceled, "no answer")
}

// The wait has failed, and the exit waits for the withdrawal. A ^C in that time must end a script.
func TestInterruptDuringTheWithdrawalEndsTheScript(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := newProgram(t, l.Addr().String(), []string{"lock", "a", "--try", "--", "true"}).start()
	member, server := &failingMember{pid: p.Process.Pid}, grpc.NewServer(grpc.WaitForHandlers(true))
	pb.RegisterRaftLockServer(server, member)
	go func() { _ = server.Serve(l) }() // until Stop
	defer server.Stop()
	if !diesOfInterrupt(p) {
		t.Errorf("%v after %d withdrawals: %s", p.ProcessState, member.withdrawals.Load(), &p.err)
	}
}

// failingMember fails an Acquire with an unknown outcome. It sends SIGINT when the client
// repeats the withdrawal: by then, the client has begun to close.
type failingMember struct {
	pb.UnimplementedRaftLockServer
	pid         int
	withdrawals atomic.Int32
}

func (*failingMember) Acquire(context.Context, *pb.AcquireRequest) (*pb.AcquireResponse, error) {
	return nil, status.Error(codes.Unavailable, "no answer")
}

func (m *failingMember) CancelWait(ctx context.Context, _ *pb.CancelWaitRequest) (*pb.CancelWaitResponse, error) {
	if m.withdrawals.Add(1) == 2 {
		_ = unix.Kill(m.pid, unix.SIGINT) // the exit code shows a failure
		<-ctx.Done()
	}
	return nil, status.Error(codes.Unavailable, "no answer")
}
