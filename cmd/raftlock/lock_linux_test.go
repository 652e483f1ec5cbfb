package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// worker is a command that must never run twice at a time. It says so in a file
// if it finds another, notes its token, has a child, and goes on until it is
// killed, or until a file is there.
func worker() int {
	dir := os.Args[1]
	guard, err := os.OpenFile(filepath.Join(dir, "guard"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fail(err)
	}
	flags := unix.LOCK_EX | unix.LOCK_NB // which all who inherit it have, until the last is dead
	if err := unix.Flock(int(guard.Fd()), flags); err != nil {
		touchWorker(filepath.Join(dir, "overlap"))
		return fail(err)
	}
	signal.Ignore(unix.SIGTERM, unix.SIGHUP)
	log, err := os.OpenFile(filepath.Join(dir, "tokens"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fail(err)
	}
	if _, err := fmt.Fprintln(log, os.Getenv("RAFTLOCK_TOKEN")); err != nil {
		return fail(err)
	}
	child := exec.Command("sleep", "120")
	child.ExtraFiles = []*os.File{guard}
	if err := child.Start(); err != nil {
		return fail(err)
	}
	touchWorker(filepath.Join(dir, "ready-"+os.Args[2]))
	for poll := time.Tick(20 * time.Millisecond); !exists(filepath.Join(dir, "go-"+os.Args[2])); {
		<-poll
	}
	return 0
}

func fail(err error) int {
	fmt.Fprintln(os.Stderr, "worker:", err)
	return 1
}

func touchWorker(file string) { _ = os.WriteFile(file, nil, 0o600) }

// work is the command line of a worker.
func work(t *testing.T, dir, name string) []string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return []string{"env", asEnv + "=worker", self, dir, name}
}

func TestLockExitCodes(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, nil)
	text := filepath.Join(t.TempDir(), "text")
	touch(t, text)
	other, err := f.client().Acquire(t.Context(), &client.AcquireRequest{LockID: "taken", ClientID: "other", TTL: time.Hour})
	if err != nil || !other.Acquired {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"lock a -- true", 0, ""},
		{"lock a -- sh -c exit$IFS1", 1, ""},
		{"lock a -- sh -c exit$IFS42", 42, ""},
		{"lock a -- sh -c kill$IFS-TERM$IFS$$", 128 + 15, ""},
		{"lock a -- sh -c kill$IFS-KILL$IFS$$", 128 + 9, ""},
		{"lock a -- sh -c kill$IFS-INT$IFS$$", 128 + 2, ""},
		{"lock", exitUsage, "the name of the lock is missing"},
		{"lock a", exitUsage, "raftlock lock a [flags] -- COMMAND"},
		{"lock a b -- true", exitUsage, `"b" is too much`},
		{"lock a --", exitUsage, "no command after"},
		{"lock -- true", exitUsage, "the name of the lock is missing"},
		{"lock a --nonsense -- true", exitUsage, "unknown flag"},
		{"lock a --ttl 500ms -- true", exitUsage, "too short"},
		{"lock a --ttl 3s --kill-after 2s -- true", exitUsage, "a third"},
		{"lock a --kill-after -1s -- true", exitUsage, "negative"},
		{"lock a --try --wait 1s -- true", exitUsage, "give one of them"},
		{"lock a --wait 0s -- true", exitUsage, "use --try"},
		{"lock a --priority 5000 -- true", exitUsage, "the cluster refuses this"},
		{"lock a --endpoints nowhere -- true", exitUsage, "host:port"},
		{"lock a --endpoints 192.0.2.1:7001 -- true", exitUsage, "--insecure"},
		{"lock a --endpoints 127.0.0.1:1 -- true", exitNoCluster, "no member can be reached: 127.0.0.1:1: connection refused; see --endpoints"},
		{"lock taken --try -- true", exitNotAcquired, "held by other"},
		{"lock taken --wait 200ms -- true", exitNotAcquired, "within 200ms"},
		{"lock a -- no-such-command", exitNotFound, `no command "no-such-command"`},
		{"lock a -- /no/such/command", exitNotFound, `no command "/no/such/command"`},
		{"lock a -- " + text, exitNotExecutable, "permission denied"},
	} {
		args := strings.Fields(c.args)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "$IFS", " ")
		}
		p := f.raftlock(args...)
		if code := p.run(); code != c.code || !strings.Contains(p.err.String(), c.says) || (c.says == "") != (p.err.Len() == 0) {
			t.Errorf("raftlock %s: exit code %d, want %d; it says %q, want %q", c.args, code, c.code, p.err.String(), c.says)
		}
	}
	info, err := f.client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
	if err != nil || info.OwnerID != "" {
		t.Errorf("not released: %+v %v", info, err)
	}
}

// A flag wins over the environment, also over the variable of the opposite flag.
func TestTryWinsOverWaitInTheEnvironment(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.occupy("taken")
	for _, c := range []struct{ wait, args, says string }{
		{"1h", "lock taken --try", "--try does not wait"},
		{"nonsense", "once taken --every 1h --try", "--try does not wait"},
		{"1h", "lock taken --wait 200ms", "within 200ms"},
		{"200ms", "lock taken --try=false", "within 200ms"},
	} {
		p := f.raftlock(strings.Fields(c.args + " -- true")...)
		p.Env = append(p.Env, "RAFTLOCK_WAIT="+c.wait)
		if code := p.run(); code != exitNotAcquired || !strings.Contains(p.err.String(), c.says) {
			t.Errorf("RAFTLOCK_WAIT=%s raftlock %s: exit code %d; it says %q, want %q", c.wait, c.args, code, &p.err, c.says)
		}
	}
}

// A member takes connections and never answers. That is no lock held by another.
func TestWaitAtASilentCluster(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	var programs []*program
	for _, line := range []string{"lock a --wait 200ms -- true", "once a --every 1h --wait 200ms -- true"} {
		programs = append(programs, newProgram(t, silent.Addr().String(), strings.Fields(line)).start())
	}
	for _, p := range programs {
		if code := p.end(); code != exitNoCluster {
			t.Errorf("%v: exit code %d: %s", p.Args[1:], code, &p.err)
		}
	}
}

// A call has timed out, and the cluster has not said that the lock is held.
func TestExitCodeOfATimeout(t *testing.T) {
	for _, c := range []struct {
		wait time.Duration
		look error
		want int
	}{
		{0, client.ErrTimeout, exitNoCluster},
		{time.Second, client.ErrTimeout, exitNoCluster},
		{time.Second, client.ErrLeaderUnavailable, exitNoCluster},
		{time.Second, nil, exitNotAcquired}, // the answer was only late
	} {
		l := &locking{name: "a", wait: c.wait}
		err := l.notAcquired(t.Context(), answering{err: c.look}, client.ErrTimeout)
		if code := report(t.Context(), err, "raftlock lock", true, io.Discard); code != c.want {
			t.Errorf("%+v: exit code %d: %v", c, code, err)
		}
	}
}

// A script that does not know of this code takes a refusal for a failure of its command.
func TestHelpListsTheExitCodeOfARefusal(t *testing.T) {
	for _, refusal := range []error{client.ErrPermissionDenied, client.ErrRateLimit} {
		err := (&locking{name: "a"}).notAcquired(t.Context(), nil, refusal)
		code := report(t.Context(), err, "raftlock lock", true, io.Discard)
		if !strings.Contains(lockCommand().Long, fmt.Sprintf("\n  %d ", code)) {
			t.Errorf("%v: the help lacks the exit code %d", refusal, code)
		}
	}
}

// answering is a client whose look at a held lock ends with err.
type answering struct {
	client.Client
	err error
}

func (a answering) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	return &client.LockInfo{OwnerID: "another"}, a.err
}

// The command's environment names the grant, and the lock shows whose it is.
func TestLockEnvironment(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, nil)
	dir := t.TempDir()
	script := fmt.Sprintf("echo $RAFTLOCK_LOCK $RAFTLOCK_TOKEN $RAFTLOCK_TTL >%s/env; until test -e %[1]s/go; do sleep 0.05; done", dir)
	p := f.raftlock("lock", "jobs", "--client-id", "me", "--metadata", "purpose=test,by=me", "--", "sh", "-c", script)
	p.Env = append(p.Env, "RAFTLOCK_TTL=7m0s", "RAFTLOCK_TOKEN=1", "RAFTLOCK_LOCK=stale")
	p.start()
	var said []byte
	eventually(t, "the command runs", func() bool {
		said, _ = os.ReadFile(filepath.Join(dir, "env"))
		return bytes.HasSuffix(said, []byte("\n"))
	})
	info, err := f.client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "jobs"})
	if err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("jobs %d 7m0s\n", info.Version); string(said) != want {
		t.Errorf("it sees %q, want %q", said, want)
	}
	if left := time.Until(info.ExpiresAt); info.OwnerID != "me" || info.Metadata["purpose"] != "test" || info.Metadata["by"] != "me" || left > 7*time.Minute {
		t.Errorf("the lock is %+v, and lasts for %v", info, left)
	}
	touch(t, filepath.Join(dir, "go"))
	if code := p.end(); code != 0 {
		t.Errorf("exit code %d: %s", code, p.err.String())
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
	if code != exitInterrupted || exists(file) {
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

func TestForksHaveASecondProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	resume := pauseGC()
	defer resume()
	if n := runtime.GOMAXPROCS(0); n != 2 {
		t.Errorf("GOMAXPROCS is %d, want 2", n)
	}
}

// GOGC=off is meant for the command. The supervisor would grow with each look at the processes.
func TestSupervisorCollectsGarbage(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	pauseGC()()
	if percent := debug.SetGCPercent(-1); percent < 0 {
		t.Error("the collector stays off while the command runs")
	}
}

// Children that end by the dozen leave room for the signals that count.
func TestChildrenLeaveRoomForSignals(t *testing.T) {
	signals := make(chan os.Signal, 1)
	children := hearForCommand(signals)
	defer signal.Stop(signals)
	defer signal.Stop(children)
	for range 20 {
		send(t, os.Getpid(), unix.SIGCHLD)
		<-children
	}
	send(t, os.Getpid(), unix.SIGUSR1)
	if sig := <-signals; sig != unix.SIGUSR1 {
		t.Errorf("%v took its place", sig)
	}
}

// So does a window whose size changes many times while the supervisor is busy.
func TestResizesLeaveRoomForSignals(t *testing.T) {
	signals, sent := make(chan os.Signal, 1), make(chan os.Signal, 1)
	defer signal.Stop(hearForCommand(signals))
	defer signal.Stop(signals)
	signal.Notify(sent, unix.SIGWINCH)
	defer signal.Stop(sent)
	send(t, os.Getpid(), unix.SIGWINCH)
	<-sent
	send(t, os.Getpid(), unix.SIGUSR1)
	if sig := <-signals; sig != unix.SIGUSR1 {
		t.Errorf("%v took its place", sig)
	}
}

// Signals wait while the watchdog starts. Many others must not take the place of a SIGTERM.
func TestOtherSignalsLeaveRoomForSIGTERM(t *testing.T) {
	t.Parallel()
	signals := append(slices.Repeat([]unix.Signal{unix.SIGCONT}, 2*signalRoom), unix.SIGTERM)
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
		if code := p.end(); code != exitSignal+int(sig) || f.owner("a") != "" {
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
		if code := p.run(); code != exitSignal+sig {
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

// A grant that was confirmed by a renewal lasts as that says: what the machine
// slept while it waited is not known from the grant.
func TestWitnessTakesTheConfirmedEnd(t *testing.T) {
	w := newWitness(slept{}, time.Minute, "a")
	if _, err := w.Acquire(t.Context(), &client.AcquireRequest{LockID: "a"}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Renew(t.Context(), &client.RenewRequest{LockID: "a"}); err != nil {
		t.Fatal(err)
	}
	if left := w.first().Sub(supervise.Now()); left < 30*time.Second {
		t.Errorf("%v are left", left)
	}
}

// slept is a client whose grant seems to be over, and is not.
type slept struct{ client.Client }

func (slept) Acquire(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
	return &client.AcquireResult{Acquired: true, Lock: &client.Lock{ExpiresAt: time.Now().Add(-time.Hour)}}, nil
}

func (slept) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return &client.RenewResult{Renewed: true, Lock: &client.Lock{ExpiresAt: time.Now().Add(time.Minute)}}, nil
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
	if status := p.ProcessState.Sys().(interface{ Signal() unix.Signal }); status.Signal() != unix.SIGINT {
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
		if status := p.ProcessState.Sys().(interface{ Signal() unix.Signal }); status.Signal() != unix.SIGINT {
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

func (f *fleet) waiters(lock string) int {
	f.t.Helper()
	return int(f.info(lock).WaiterCount)
}

func (f *fleet) owner(lock string) string {
	f.t.Helper()
	return f.info(lock).OwnerID
}

func (f *fleet) info(lock string) *client.LockInfo {
	f.t.Helper()
	info, err := f.client().GetLockInfo(f.t.Context(), &client.GetLockInfoRequest{LockID: lock})
	if errors.Is(err, client.ErrLockNotFound) {
		return &client.LockInfo{}
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return info
}

// takeover runs a worker under a lock, has another wait for the lock, lets
// something happen to the first, and holds that the second starts when all of the
// first are dead, and not before. The first's exit code is returned, −1 for a
// signal's.
func takeover(t *testing.T, f *fleet, lock string, m misfortune) (code int, said string) {
	t.Helper()
	dir := t.TempDir()
	args := func(name, ttl string) []string {
		return append([]string{"lock", lock, "--ttl", ttl, "--kill-after", "500ms", "--"}, work(t, dir, name)...)
	}
	endpoints := f.endpoints()
	if f.way != nil {
		endpoints = f.way.endpoints()
	}
	var first *program
	eventually(t, "the first runs", func() bool {
		if first == nil || first.ended() { // so slow is the machine that it has lost the lock already
			first = newProgram(t, endpoints, args("first", m.ttl)).start()
		}
		return exists(filepath.Join(dir, "ready-first"))
	})
	second := f.raftlock(args("second", "10m")...).start()
	eventually(t, "the second waits", func() bool { return f.waiters(lock) == 1 })
	m.happen(first)
	defer func() {
		if t.Failed() {
			t.Logf("first: %s\nsecond: %s\n%+v", first.err.String(), second.err.String(), f.info(lock))
		}
	}()
	eventually(t, "the second runs", func() bool {
		return exists(filepath.Join(dir, "ready-second")) || exists(filepath.Join(dir, "overlap"))
	})
	touch(t, filepath.Join(dir, "go-second"))
	if code := second.end(); code != 0 || exists(filepath.Join(dir, "overlap")) {
		t.Errorf("two at a time; the second exits with %d: %s\nthe first: %s", code, second.err.String(), first.err.String())
	}
	tokens, err := os.ReadFile(filepath.Join(dir, "tokens"))
	if err != nil {
		t.Fatal(err)
	}
	fields := strings.Fields(string(tokens))
	if len(fields) < 2 || !slices.IsSorted(fields) { // they have as many digits for centuries
		t.Errorf("tokens %q", fields)
	}
	_ = first.Process.Signal(unix.SIGCONT) // if it is there, and stopped
	return first.end(), first.err.String()
}

// What can happen to a raftlock whose command runs, and how it then exits.
func misfortunes(t *testing.T, f *fleet) []misfortune {
	ttl := "5s" // how long it takes until a lost lock is free; it must survive a busy machine
	if testsize.Race {
		ttl = "12s"
	}
	return []misfortune{
		{"stopped", ttl, exitLost, func(first *program) { send(t, first.Process.Pid, unix.SIGSTOP) }},
		{"killed", ttl, -1, func(first *program) { send(t, first.Process.Pid, unix.SIGKILL) }},
		{"unwatched", "10m", exitOwnFault, func(first *program) { send(t, watchdogOf(t, first.Process.Pid), unix.SIGKILL) }},
		{"cut off", ttl, exitLost, func(*program) { f.way.cut() }},
	}
}

type misfortune struct {
	name   string
	ttl    string
	code   int
	happen func(first *program)
}

func send(t *testing.T, pid int, sig unix.Signal) {
	t.Helper()
	if err := unix.Kill(pid, sig); err != nil {
		t.Error(err)
	}
}

// watchdogOf finds the watchdog of a raftlock.
func watchdogOf(t *testing.T, pid int) int {
	t.Helper()
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range stats {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // it has ended
		}
		number, rest, _ := strings.Cut(string(stat), " (lock-watchdog) ")
		if fields := strings.Fields(rest); len(fields) > 1 && fields[1] == strconv.Itoa(pid) {
			n, err := strconv.Atoi(number)
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
	}
	t.Fatalf("raftlock %d has no watchdog", pid)
	return 0
}

func TestLockTakeover(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, nil)
	rounds := testsize.Pick(4, 28)
	t.Run("group", func(t *testing.T) {
		for i := range rounds {
			kind := i % len(misfortunes(t, f))
			t.Run(fmt.Sprint(i, " ", misfortunes(t, f)[kind].name), func(t *testing.T) {
				t.Parallel()
				own := &fleet{t: t, members: f.members}
				if misfortunes(t, f)[kind].name == "cut off" { // from a cluster of its own
					own = newFleet(t, 1, newProxies(t, 1))
				}
				m := misfortunes(t, own)[kind]
				code, said := takeover(t, own, fmt.Sprint("lock-", i), m)
				if code != m.code {
					t.Errorf("exit code %d, want %d: %s", code, m.code, said)
				}
			})
		}
	})
}

// A lock that an operator takes away ends its command; a command that ends before
// that is noticed has not held it throughout.
func TestLockTakenAway(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, nil)
	for ttl, says := range map[string]string{
		"10s": "the lock a was lost (", // renewed every third of it, on a busy machine too
		"1h":  "the lock a was lost before the command had ended",
	} {
		dir := t.TempDir()
		p := f.raftlock("lock", "a", "--ttl", ttl, "--", "sh", "-c", "touch "+dir+"/ready; until test -e "+dir+"/go; do sleep 0.05; done").start()
		eventually(t, "the command runs", func() bool { return exists(filepath.Join(dir, "ready")) })
		info := f.info("a")
		_, err := f.client().Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: info.OwnerID, Version: info.Version})
		if err != nil {
			t.Fatal(err)
		}
		if ttl == "1h" {
			touch(t, filepath.Join(dir, "go"))
		}
		if code := p.end(); code != exitLost || !strings.Contains(p.err.String(), says) {
			t.Errorf("exit code %d: %s", code, p.err.String())
		}
	}
}

// The signal comes while raftlock asks whether the cluster is there. Nobody has said that the lock is held.
func TestSignalAfterATimeout(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	l, cmd := &locking{name: "a", wait: time.Second}, lockCommand()
	cmd.SetContext(ctx)
	s := &invocation{cmd: cmd, signals: make(chan os.Signal, 1)}
	s.witness = newWitness(interrupting{signal: func() { s.signals <- unix.SIGTERM; cancel() }}, time.Minute, "a")
	err := l.acquire(s, func(context.Context) error { return client.ErrTimeout })
	if code := report(ctx, err, "raftlock lock", true, io.Discard); code != exitSignal+int(unix.SIGTERM) {
		t.Errorf("exit code %d: %v", code, err)
	}
}

// A SIGHUP does not end the program's context. It counts all the same.
func TestHangupAfterATimeout(t *testing.T) {
	l, cmd := &locking{name: "a", ttl: time.Minute, wait: time.Second}, lockCommand()
	cmd.SetContext(t.Context())
	s := &invocation{cmd: cmd, signals: make(chan os.Signal, 1)}
	s.witness = newWitness(hangingUp{signals: s.signals}, l.ttl, "a")
	err := l.acquire(s, func(context.Context) error { return client.ErrTimeout })
	if code := report(t.Context(), err, "raftlock lock", true, io.Discard); code != exitSignal+int(unix.SIGHUP) {
		t.Errorf("exit code %d: %v", code, err)
	}
}

// hangingUp is a client whose look at a lock meets a SIGHUP, and times out.
type hangingUp struct {
	client.Client
	signals chan<- os.Signal
}

func (h hangingUp) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	h.signals <- unix.SIGHUP
	return nil, client.ErrTimeout
}

// interrupting is a client whose look at a lock meets a signal.
type interrupting struct {
	client.Client
	signal func()
}

func (i interrupting) GetLockInfo(ctx context.Context, _ *client.GetLockInfoRequest) (*client.LockInfo, error) {
	i.signal()
	<-ctx.Done()
	return nil, ctx.Err()
}

// A waiter hears of its grant late. The watchdog must not end the command before the first renewal is due.
func TestLateGrantIsRenewedAtOnce(t *testing.T) {
	w := newWitness(late{}, time.Hour, "a")
	w.reserve = 20 * time.Minute
	held, err := client.Hold(t.Context(), w, "a", client.WithTTL(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if left := w.first().Sub(supervise.Now()); left < 50*time.Minute {
		t.Errorf("the command starts with %v left", left)
	}
	if err := held.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// late is a client whose grants arrive when half of their time is over.
type late struct{ granting }

func (late) Acquire(_ context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return &client.AcquireResult{Acquired: true, Lock: &client.Lock{Version: 1, ExpiresAt: time.Now().Add(req.TTL / 2)}}, nil
}

func (late) Release(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return &client.ReleaseResult{Released: true}, nil
}

// A signal ends the wait while a late grant is renewed. Then raftlock closes its client, and exits.
func TestSignalDuringTheFirstRenewalFreesTheLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	locks, err := (&connection{endpoints: []string{f.endpoints()}}).dial()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w := newWitness(leaving{locks, cancel}, time.Hour, "a")
	w.reserve = 45 * time.Minute // so every grant counts as late
	if _, err := client.Hold(ctx, w, "a", client.WithTTL(time.Hour)); !errors.Is(err, context.Canceled) {
		t.Errorf("Hold returns %v", err)
	}
	if err := locks.Close(); err != nil {
		t.Error(err)
	}
	eventually(t, "the lock is free", func() bool { return f.owner("a") == "" })
}

// leaving is a client whose renewal meets a signal, and that is closed before a release begins.
type leaving struct {
	client.Client
	signal func()
}

func (l leaving) Renew(ctx context.Context, _ *client.RenewRequest) (*client.RenewResult, error) {
	l.signal()
	return nil, ctx.Err()
}

func (leaving) Release(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return nil, client.ErrClientClosed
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
	if code := p.run(); code != exitInterrupted {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

// The command has ended in time. The network delays the release until the lock has expired.
func TestLateReleaseIsNoLoss(t *testing.T) {
	for delay, want := range map[time.Duration]int{0: exitLost, 2 * time.Hour: exitDone} {
		l := &locking{name: "a", ttl: time.Hour, log: io.Discard}
		w := newWitness(nil, l.ttl, "a")
		w.Client = refusing{meanwhile: func() { w.locks["a"] = w.locks["a"].Add(-delay) }}
		held, err := client.Hold(t.Context(), w, "a", client.WithTTL(l.ttl))
		if err != nil {
			t.Fatal(err)
		}
		err = l.release(w, held, true)
		if code := report(t.Context(), err, "raftlock lock", true, io.Discard); code != want {
			t.Errorf("a refusal after %v: exit code %d: %v", delay, code, err)
		}
	}
}

// refusing is a client whose release finds the lock with another holder.
type refusing struct {
	late
	meanwhile func()
}

func (r refusing) Release(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	r.meanwhile()
	return nil, client.ErrNotLockOwner
}

// A script in PATH that lacks chmod +x is there. The user must not look for it.
func TestCommandInPathThatCannotBeExecuted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	touch(t, filepath.Join(dir, "script"))
	p := newProgram(t, "127.0.0.1:1", []string{"lock", "a", "--", "script"})
	p.Env = append(p.Env, "PATH="+dir)
	if code := p.run(); code != exitNotExecutable || !strings.Contains(p.err.String(), "permission denied") {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

// Behind a symbolic link, .. leads elsewhere than the text of the path suggests.
//
// It is not parallel: it sets PATH.
func TestCommandIsFoundWherePathLeads(t *testing.T) {
	dir := t.TempDir()
	noError(t, os.MkdirAll(dir+"/real/sub", 0o700))
	noError(t, os.Symlink("real/sub", dir+"/link"))
	noError(t, os.WriteFile(dir+"/real/job", nil, 0o700))
	t.Chdir(dir + "/real")
	for path, want := range map[string]int{
		dir + "/link/..":     exitDone,
		"/none:" + dir:       exitNotFound,
		".:" + dir + "/real": exitNotExecutable, // a relative directory is refused
		":" + dir + "/real":  exitNotExecutable,
	} {
		t.Setenv("PATH", path)
		file, err := find("job")
		if code := report(t.Context(), err, "raftlock lock", true, io.Discard); code != want || err == nil && !exists(file) {
			t.Errorf("PATH=%s: found %q, exit code %d: %v", path, file, code, err)
		}
	}
}

// helpOfCode is the line of lock's help for an exit code.
func helpOfCode(code int) string {
	_, rest, _ := strings.Cut(lockCommand().Long, fmt.Sprintf("\n  %d ", code))
	line, _, _ := strings.Cut(rest, "\n")
	return line
}

// A full queue is a limit of the cluster, but its code is not that of the other limits.
func TestHelpListsTheExitCodeOfAFullQueue(t *testing.T) {
	err := (&locking{name: "a"}).notAcquired(t.Context(), nil, client.ErrWaitQueueFull)
	code := report(t.Context(), err, "raftlock lock", true, io.Discard)
	if help := helpOfCode(code); !strings.Contains(help, "queue is full") {
		t.Errorf("exit code %d, of which the help says: %s", code, help)
	}
}

// The command has succeeded, and raftlock has seen that: only then does its child get SIGTERM.
func TestHelpListsALossAfterTheCommandsEnd(t *testing.T) {
	t.Parallel()
	const script = `(trap '$RAFTLOCK release a --force; exit' TERM; : >ready; while :; do sleep 0.02; done) &
until test -e ready; do sleep 0.02; done`
	p := newFleet(t, 1, nil).raftlock("lock", "a", "--ttl", "1h", "--kill-after", "1m", "--", "sh", "-c", script)
	p.Dir, p.Env = t.TempDir(), append(p.Env, "RAFTLOCK="+p.Path)
	code := p.run()
	if help := helpOfCode(code); code != exitLost || !strings.Contains(help, "its children") {
		t.Errorf("exit code %d, of which the help says: %s", code, help)
	}
}

// At the end of --wait, the error of the last attempt is inside that of the timeout.
func TestWaitForAnUnreachableClusterPrintsNoCodes(t *testing.T) {
	t.Parallel()
	p := newProgram(t, "127.0.0.1:1", strings.Fields("lock a --wait 1s -- true"))
	if code := p.run(); code != exitNoCluster || strings.Contains(p.err.String(), "code:") {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

// An outage is the usual reason for a failed release, and it pauses the TTL.
func TestFailedReleaseTellsThatAnOutageDelaysTheEnd(t *testing.T) {
	t.Parallel()
	way := newProxies(t, 1)
	newFleet(t, 1, way)
	p := newProgram(t, way.endpoints(), []string{"lock", "a", "--ttl", "1h", "--", "sh", "-c", ": >held; until test -e cut; do sleep 0.02; done"})
	p.Dir = t.TempDir()
	p.start()
	eventually(t, "the command runs", func() bool { return exists(filepath.Join(p.Dir, "held")) })
	way.cut()
	touch(t, filepath.Join(p.Dir, "cut"))
	if code := p.end(); code != exitDone || !strings.Contains(p.err.String(), "plus any time without a leader") {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

// Standard error is a full pipe, as with 2>&1 | less. The warning about a failed release hangs.
func TestSignalEndsAWarningThatNobodyReads(t *testing.T) {
	t.Parallel()
	way := newProxies(t, 1)
	newFleet(t, 1, way)
	unread, log, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = unread.Close(), log.Close() }()
	size, err := unix.FcntlInt(log.Fd(), unix.F_GETPIPE_SZ, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := log.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	const script = "trap '' TERM; : >held; until test -e cut; do sleep 0.02; done; exit 5"
	p := newProgram(t, way.endpoints(), []string{"lock", "a", "--ttl", "1h", "--", "sh", "-c", script})
	p.Dir, p.Stderr = t.TempDir(), log
	p.start()
	eventually(t, "the command runs", func() bool { return exists(filepath.Join(p.Dir, "held")) })
	way.cut()
	touch(t, filepath.Join(p.Dir, "cut"))
	eventually(t, "SIGTERM ends raftlock", func() bool {
		_ = p.Process.Signal(unix.SIGTERM) // it may have ended
		return p.ended()
	})
	if code := p.end(); code != 5 && code != -1 { // the next SIGTERM may come before the exit
		t.Errorf("exit code %d", code)
	}
}

// The cluster answers and has a leader, but its refusal has the code of an outage.
func TestHelpListsTheExitCodeOfAClusterThatGrantsNothingYet(t *testing.T) {
	for _, detail := range []string{"recovery", "upgrade"} {
		refusal := &client.ClientError{Op: "Acquire", Err: client.ErrUnavailable, Details: map[string]string{detail: "x"}}
		err := (&locking{name: "a"}).notAcquired(t.Context(), nil, refusal)
		code := report(t.Context(), err, "raftlock lock", true, io.Discard)
		_, help, _ := strings.Cut(lockCommand().Long, helpOfCode(code)+"\n")
		if more, _, _ := strings.Cut(help, "\n"); !strings.Contains(more, detail) {
			t.Errorf("exit code %d, whose help does not name the %s", code, detail)
		}
	}
}
