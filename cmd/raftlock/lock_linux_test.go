package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/lockrun"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/embed"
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
		{"lock", exit.Usage, "the name of the lock is missing"},
		{"lock a", exit.Usage, "raftlock lock a [flags] -- COMMAND"},
		{"lock a b -- true", exit.Usage, `unexpected argument "b"`},
		{"lock a --", exit.Usage, "no command after"},
		{"lock -- true", exit.Usage, "the name of the lock is missing"},
		{"lock a --nonsense -- true", exit.Usage, "unknown flag"},
		{"lock a --ttl 500ms -- true", exit.Usage, "too short"},
		{"lock a --ttl 3s --kill-after 2s -- true", exit.Usage, "a third"},
		{"lock a --kill-after -1s -- true", exit.Usage, "negative"},
		{"lock a --linger -1s -- true", exit.Usage, "between 0s and 24h"},
		{"lock a --try --wait 1s -- true", exit.Usage, "cannot be used together"},
		{"lock a --wait 0s -- true", exit.Usage, "use --try"},
		{"lock a --priority 5000 -- true", exit.Usage, "the cluster rejected the request"},
		{"lock a --endpoints nowhere -- true", exit.Usage, "host:port"},
		{"lock a --endpoints 192.0.2.1:7001 -- true", exit.Usage, "--insecure"},
		{"lock a --endpoints 127.0.0.1:1 -- true", exit.NoCluster, "no member can be reached: 127.0.0.1:1: connection refused; check --endpoints"},
		{"lock taken --try -- true", exit.NotAcquired, "held by other"},
		{"lock taken --wait 200ms -- true", exit.NotAcquired, "within 200ms"},
		{"lock a -- no-such-command", exit.NotFound, `command "no-such-command" not found`},
		{"lock a -- /no/such/command", exit.NotFound, `command "/no/such/command" not found`},
		{"lock a -- " + text, exit.NotExecutable, "permission denied"},
	} {
		args := strings.Fields(c.args)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "$IFS", " ")
		}
		p := f.raftlock(args...)
		code := p.run()
		if c.says == "within 200ms" && code == exit.NoCluster { // a busy machine may not even connect in that time
			p, c.says = f.raftlock("lock", "taken", "--wait", "10s", "--", "true"), "within 10s"
			code = p.run()
		}
		if code != c.code || !strings.Contains(p.err.String(), c.says) || (c.says == "") != (p.err.Len() == 0) {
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
		if code := p.run(); code != exit.NotAcquired || !strings.Contains(p.err.String(), c.says) {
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
		if code := p.end(); code != exit.NoCluster {
			t.Errorf("%v: exit code %d: %s", p.Args[1:], code, &p.err)
		}
	}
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
		return append([]string{"lock", lock, "--ttl", ttl, "--kill-after", "500ms", "--linger", "0s", "--"}, work(t, dir, name)...)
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
		{"stopped", ttl, exit.Lost, func(first *program) { send(t, first.Process.Pid, unix.SIGSTOP) }},
		{"killed", ttl, -1, func(first *program) { send(t, first.Process.Pid, unix.SIGKILL) }},
		{"unwatched", "10m", exit.OwnFault, func(first *program) { send(t, watchdogOf(t, first.Process.Pid), unix.SIGKILL) }},
		{"cut off", ttl, exit.Lost, func(*program) { f.way.cut() }},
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
	rounds := testsize.Pick(testsize.Less(2, 4), 28)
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
		"1h":  "the lock a was lost before the command finished",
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
		if code := p.end(); code != exit.Lost || !strings.Contains(p.err.String(), says) {
			t.Errorf("exit code %d: %s", code, p.err.String())
		}
	}
}

// A script in PATH that lacks chmod +x is there. The user must not look for it.
func TestCommandInPathThatCannotBeExecuted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	touch(t, filepath.Join(dir, "script"))
	p := newProgram(t, "127.0.0.1:1", []string{"lock", "a", "--", "script"})
	p.Env = append(p.Env, "PATH="+dir)
	if code := p.run(); code != exit.NotExecutable || !strings.Contains(p.err.String(), "permission denied") {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

// helpOfCode is the line of lock's help for an exit code.
func helpOfCode(code int) string {
	_, rest, _ := strings.Cut(lockrun.ExitCodes, fmt.Sprintf("\n  %d ", code))
	line, _, _ := strings.Cut(rest, "\n")
	return line
}

// The command has succeeded, and raftlock has seen that: only then does its child get SIGTERM.
func TestHelpListsALossAfterTheCommandsEnd(t *testing.T) {
	t.Parallel()
	const script = `(trap '$RAFTLOCK release a --force; exit' TERM; : >ready; while :; do sleep 0.02; done) &
until test -e ready; do sleep 0.02; done`
	p := newFleet(t, 1, nil).raftlock("lock", "a", "--ttl", "1h", "--kill-after", "1m", "--linger", "0s", "--", "sh", "-c", script)
	p.Dir, p.Env = t.TempDir(), append(p.Env, "RAFTLOCK="+p.Path)
	code := p.run()
	if help := helpOfCode(code); code != exit.Lost || !strings.Contains(help, "its children") {
		t.Errorf("exit code %d, of which the help says: %s", code, help)
	}
}

// At the end of --wait, the error of the last attempt is inside that of the timeout.
func TestWaitForAnUnreachableClusterPrintsNoCodes(t *testing.T) {
	t.Parallel()
	p := newProgram(t, "127.0.0.1:1", strings.Fields("lock a --wait 1s -- true"))
	if code := p.run(); code != exit.NoCluster || strings.Contains(p.err.String(), "code:") {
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
	if code := p.end(); code != exit.Done || !strings.Contains(p.err.String(), "plus any time without a leader") {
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

// The second client gets the last connection that its identity may have. It takes a lock over
// that one. Its renewals and its release need another.
func TestLastConnectionGrantsNoLockThatCannotBeReleased(t *testing.T) {
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "billing", Lock: []string{"*"}, Limits: access.Limits{Connections: 3}}, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	f := &fleet{t: t, members: []*embed.Member{m}}
	p := f.raftlock("lock", "a", "--and", "a2", "--", "sh", "-c", ": >held; exec sleep 60") // --and renews at once
	p.Dir = t.TempDir()
	p.start()
	eventually(t, "the command runs", func() bool { return exists(filepath.Join(p.Dir, "held")) })
	q := f.raftlock("lock", "b", "--ttl", "1h", "--", "true")
	if code := q.run(); f.owner("b") != "" {
		t.Errorf("the lock is left behind; exit code %d: %s", code, &q.err)
	}
}

func TestLockCommandSet(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.occupy("taken")
	f.ends("lock a --and taken --try -- true", exit.NotAcquired, "held by other")
	p, token := f.polite("lock", "b", "--and", "c,d", "--and", "a", "--try", "--client-id", "me", "--ttl", "6s")
	if owner, last := f.holder("c,d"); owner != "me" || fmt.Sprint(last) != token {
		t.Errorf("the command has token %s; the last lock has %d, and is held by %q", token, last, owner)
	}
	f.ends("release a --force", 0, "")
	if code := p.end(); code != exit.Lost {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
	for _, lock := range []string{"b", "c,d"} {
		if owner, _ := f.holder(lock); owner != "" {
			t.Errorf("%s is still held", lock)
		}
	}
}

// The lock is forced after its last renewal. Only the refused release shows that.
func TestLockThatIsForcedAfterTheLastRenewal(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for line, says := range map[string]string{"lock job": "was lost", "once job --every 1h": "counts as done"} {
		dir := t.TempDir()
		script := "touch " + dir + "/ready; until test -e " + dir + "/go; do sleep 0.02; done"
		p := f.raftlock(append(strings.Fields(line), "--ttl", "1h", "--", "sh", "-c", script)...).start()
		eventually(t, "the command runs", func() bool { return exists(filepath.Join(dir, "ready")) })
		f.ends("release job --force", 0, "")
		touch(t, filepath.Join(dir, "go"))
		if code := p.end(); code != exit.Lost || !strings.Contains(p.err.String(), says) {
			t.Errorf("%s: exit code %d: %s", line, code, &p.err)
		}
	}
	if f.owner("job:done") == "" {
		t.Error("no success was recorded")
	}
}

// raftlock is stopped beyond the TTL. Meanwhile the lock is forced, and then the command finishes.
// After the TTL, the refused release looks like an expiry. So raftlock must not report a success.
func TestLockThatIsForcedDuringAStop(t *testing.T) {
	t.Parallel()
	const ttl = 3 * time.Second
	f := newFleet(t, 1, nil)
	for name, line := range map[string]string{"a": "lock a", "b": "once b --every 1h"} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			script := "touch " + dir + "/ready; until test -e " + dir + "/go; do sleep 0.02; done"
			p := f.raftlock(append(strings.Fields(line), "--ttl", ttl.String(), "--", "sh", "-c", script)...).start()
			eventually(t, "the command runs", func() bool { return exists(filepath.Join(dir, "ready")) || p.ended() })
			_ = p.Process.Signal(unix.SIGSTOP) // on a busy machine, it may have lost the lock and ended
			end := supervise.Now().Add(ttl)
			f.raftlock("release", name, "--force").run() // it fails if the lock has expired
			touch(t, filepath.Join(dir, "go"))
			eventually(t, "the TTL is over", func() bool { return supervise.Now() > end })
			_ = p.Process.Signal(unix.SIGCONT)
			if code := p.end(); code != exit.Lost {
				t.Errorf("exit code %d: %s", code, &p.err)
			}
		})
	}
}

// A waiter is stopped, as by ^Z. Its grant comes, and expires. After fg, it must wait again.
func TestGrantThatExpiresDuringAStop(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.occupy("a")
	f.occupy("b")
	programs := map[string]*program{}
	for name, line := range map[string]string{"a": "lock a", "b": "once b --every 1h"} {
		p := f.raftlock(strings.Fields(line + " --ttl 1s -- true")...).start()
		eventually(t, "it waits", func() bool { return f.waiters(name) == 1 })
		send(t, p.Process.Pid, unix.SIGSTOP)
		eventually(t, "it is stopped", func() bool {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
			return strings.Contains(string(status), "(stopped)")
		})
		owner, token := f.holder(name)
		_, err := f.client().Release(t.Context(), &client.ReleaseRequest{LockID: name, ClientID: owner, Version: token})
		noError(t, err)
		programs[name] = p
	}
	for name, p := range programs {
		eventually(t, "its grant has expired", func() bool { return f.owner(name) == "" })
		f.occupy(name)
		send(t, p.Process.Pid, unix.SIGCONT)
		eventually(t, "it waits again, or has ended", func() bool { return f.waiters(name) == 1 || p.ended() })
		if p.ended() {
			t.Errorf("%v: exit code %d: %s", p.Args[1:], p.end(), &p.err)
		}
	}
}

// A wait that loses its permission has an unknown outcome, so its error is ErrUnavailable too.
func TestWaiterThatLosesItsPermissionReportsNoOutage(t *testing.T) {
	t.Parallel()
	changed := make(chan struct{})
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) {
			select {
			case <-changed:
				return access.Rights{Identity: "billing"}, nil
			default:
				return access.Rights{Identity: "billing", Lock: []string{"*"}, Changed: changed}, nil
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	f := &fleet{t: t, members: []*embed.Member{m}}
	held, err := client.Hold(t.Context(), f.client(), "a")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = held.Release(t.Context()) }()
	p := f.raftlock("lock", "a", "--", "true").start()
	eventually(t, "raftlock waits", func() bool { return f.waiters("a") == 1 })
	close(changed)
	if code := p.end(); code != exit.Failed || !strings.HasPrefix(p.err.String(), "raftlock: permission denied") {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

func TestOverlongNameIsAWrongCommandLine(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0"})
	noError(t, err)
	t.Cleanup(func() { _ = m.Close() })
	for _, command := range []string{"get", "ls", "watch", "release --force"} {
		var out strings.Builder
		args := append(strings.Fields(command), strings.Repeat("x", 5000), "--endpoints", m.ClientAddr())
		if code := run(t.Context(), args, &out, &out); code != exit.Usage {
			t.Errorf("%s: exit code %d: %s", command, code, &out)
		}
	}
}

// takeShare takes a share for an hour. It repeats the call until the members have met.
func takeShare(t *testing.T, locks client.Client, req client.AcquireRequest) (lock *client.Lock) {
	t.Helper()
	req.RequestID, req.TTL = "r", time.Hour
	eventually(t, "a share is granted", func() bool {
		res, err := locks.Acquire(t.Context(), &req)
		lock = res.Lock
		return err == nil
	})
	return lock
}

func TestLockCommandShares(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	reader := takeShare(t, f.client(), client.AcquireRequest{LockID: "catalog", ClientID: "reader", Limit: client.Unlimited})
	encoder := takeShare(t, f.client(), client.AcquireRequest{LockID: "encoder", ClientID: "encoder", Weight: 2, Limit: 3})
	const show = ` -- sh -c echo$IFS$((RAFTLOCK_TOKEN>RAFTLOCK_FLOOR)):$RAFTLOCK_FLOOR`
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"lock catalog --shared --try" + show, 0, fmt.Sprint("1:", reader.Version)},
		{"lock encoder --permits 1/3 --try" + show, 0, fmt.Sprint("1:", encoder.Version)},
		{"lock alone" + show, 0, "0:1"},
		{"lock catalog --try -- true", exit.NotAcquired, "held by reader"},
		{"lock encoder --permits 2/3 --try -- true", exit.NotAcquired, "held by encoder"},
		{"lock a --shared --permits 1/2 -- true", exit.Usage, "cannot be used together"},
		{"lock a --shared --and b -- true", exit.Usage, "takes exclusive locks"},
		{"lock a --permits 5 -- true", exit.Usage, "must be N/M"},
		{"lock a --permits 0/5 -- true", exit.Usage, "must be N/M"},
		{"lock a --permits 6/5 -- true", exit.Usage, "must be N/M"},
	} {
		p := f.raftlock(strings.Fields(c.args)...)
		p.Env = append(p.Env, "RAFTLOCK_FLOOR=7") // of an outer lock
		if code, said := p.run(), p.out.String()+p.err.String(); code != c.code || !strings.Contains(said, c.says) {
			t.Errorf("%s: exit code %d and %q, want %d and %q", c.args, code, said, c.code, c.says)
		}
	}
}
