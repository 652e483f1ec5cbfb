package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// ends runs a command line, and checks its exit code and what it says on standard error.
func (f *fleet) ends(line string, code int, says string) (out string) {
	f.t.Helper()
	p := f.raftlock(strings.Fields(line)...)
	if got := p.run(); got != code || !strings.Contains(p.err.String(), says) || (says == "") != (p.err.Len() == 0) {
		f.t.Errorf("raftlock %s: exit code %d, want %d; it says %q, want %q", line, got, code, &p.err, says)
	}
	return p.out.String()
}

// holder is who has a lock, "" if nobody has.
func (f *fleet) holder(lock string) (owner string, token int64) {
	f.t.Helper()
	info := f.info(lock)
	return info.OwnerID, info.Version
}

func (f *fleet) occupy(lock string) {
	f.t.Helper()
	if _, err := f.client().Acquire(f.t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "other", TTL: time.Hour}); err != nil {
		f.t.Fatal(err)
	}
}

// polite starts a command that exits with 0 when it is told to end, and waits until it runs.
// On a busy machine, a short TTL may be over before that. Then it starts the command again.
func (f *fleet) polite(args ...string) (p *program, token string) {
	f.t.Helper()
	file := filepath.Join(f.t.TempDir(), "token")
	script := fmt.Sprintf("trap 'exit 0' TERM HUP; echo $RAFTLOCK_TOKEN >%[1]s.new; mv %[1]s.new %[1]s; sleep 120 & wait", file)
	for attempts := 1; ; attempts++ {
		p = f.raftlock(append(args, "--", "sh", "-c", script)...).start()
		eventually(f.t, "the command runs", func() bool { return exists(file) || p.ended() })
		if !p.ended() {
			break
		}
		if code := p.end(); code != exit.Lost || attempts == 5 {
			f.t.Fatalf("attempt %d: exit code %d before the command runs: %s", attempts, code, &p.err)
		}
		_ = os.Remove(file) // the command may not have got that far
	}
	text, err := os.ReadFile(file)
	if err != nil {
		f.t.Fatal(err)
	}
	return p, strings.TrimSpace(string(text))
}

func TestOnceCommand(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.occupy("taken")
	f.ends("once job -- true", exit.Usage, "--every is missing")
	f.ends("once job --every 1ms -- true", exit.Usage, "at least 1s")
	f.ends("once job --every 9000h -- true", exit.Usage, "'period': must be within")
	f.ends("once job --every 1h --try --wait 1s -- true", exit.Usage, "cannot be used together")
	f.ends("once job --every 1h --and job:done -- true", exit.Usage, "records the job's success")
	f.ends("once job --every 1h", exit.Usage, "raftlock once job [flags] -- COMMAND")
	f.ends("once job --every 1s --endpoints 127.0.0.1:1 -- true", exit.NoCluster, "no member can be reached")
	f.ends("once job --every 1h --try --endpoints 127.0.0.1:1 -- true", exit.NoCluster, "no member can be reached")
	f.ends("once taken --every 1h --try -- true", exit.NotAcquired, "held by other")
	f.ends("once taken --every 1h --wait 200ms -- true", exit.NotAcquired, "within 200ms")
	f.ends("once job --every 1h -- no-such-command", exit.NotFound, "not found")
	f.ends("once job --every 1h -- false", 1, "")
	for i, want := range []string{"ran\n", ""} {
		if out := f.ends("once job --every 1h --client-id web-2 -- echo ran", 0, ""); out != want {
			t.Errorf("call %d prints %q, want %q", i+1, out, want)
		}
	}
	if out := f.ends("ls job*", 0, ""); !strings.Contains(out, "\njob:done  web-2 ") || strings.Count(out, "\n") != 2 {
		t.Errorf("ls prints\n%s", out)
	}
	f.ends("release job:done --force", 0, "")
	if out := f.ends("once job --every 1h -- echo again", 0, ""); out != "again\n" {
		t.Errorf("after the release it prints %q", out)
	}
}

func TestOnceCommandThatIsToldToEnd(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for _, sig := range []unix.Signal{unix.SIGTERM, unix.SIGHUP} {
		p, _ := f.polite("once", "job", "--every", "1h")
		waits := f.raftlock("once", "job", "--every", "1h", "--", "true").start()
		eventually(t, "the second waits", func() bool { return f.waiters("job") == 1 })
		send(t, waits.Process.Pid, sig)
		if code := waits.end(); code != exit.Signal+int(sig) {
			t.Errorf("%v while it waits: exit code %d: %s", sig, code, &waits.err)
		}
		eventually(t, "the second has left", func() bool { return f.waiters("job") == 0 })
		send(t, p.Process.Pid, sig)
		if code := p.end(); code != exit.Signal+int(sig) || !strings.Contains(p.err.String(), "does not count as done") {
			t.Errorf("%v: exit code %d: %s", sig, code, &p.err)
		}
	}
	p, _ := f.polite("once", "job", "--every", "1h", "--ttl", "6s")
	f.ends("release job --force", 0, "")
	if code := p.end(); code != exit.Lost {
		t.Errorf("after a loss: exit code %d: %s", code, &p.err)
	}
	if _, token := f.holder("job:done"); token != 0 {
		t.Error("a success was recorded")
	}
}

func TestLongOnceCommandThatReloads(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	f := newFleet(t, 1, nil)
	const script = `trap 'sleep 6; : >reloaded' HUP; trap 'exit 0' TERM; : >ready; until [ -e go ]; do sleep 0.02; done`
	run := func(name string) *program {
		p := f.raftlock("once", name, "--every=1h", "--", "sh", "-c", script)
		p.Dir = t.TempDir()
		p.start()
		eventually(t, "the script has its handlers", func() bool { return exists(filepath.Join(p.Dir, "ready")) })
		send(t, p.Process.Pid, unix.SIGHUP)
		return p
	}
	finishes, stops := run("finishes"), run("stops")
	eventually(t, "both have reloaded", func() bool {
		return exists(filepath.Join(finishes.Dir, "reloaded")) && exists(filepath.Join(stops.Dir, "reloaded"))
	})
	touch(t, filepath.Join(finishes.Dir, "go"))
	if code := finishes.end(); code != 0 || f.ends("once finishes --every 1h -- echo again", 0, "") != "" {
		t.Errorf("a job with a reload is not done: exit code %d: %s", code, &finishes.err)
	}
	send(t, stops.Process.Pid, unix.SIGTERM)
	if code := stops.end(); code != exit.Signal+int(unix.SIGTERM) || f.ends("once stops --every 1h -- echo again", 0, "") == "" {
		t.Errorf("a reload has hidden a stop: exit code %d: %s", code, &stops.err)
	}
}

// The table has room for the job's lock, and none for the record.
func TestOnceCommandThatCannotRecord(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0", Limits: raftlock.Limits{Locks: 1},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	f := &fleet{t: t, members: []*embed.Member{m}}
	f.ends("once job --every 1h -- true", 0, "could not be recorded")
}

// The cluster is gone when the command succeeds. Without a signal, once would try for the whole TTL.
func TestSignalEndsTheAttemptsToRecord(t *testing.T) {
	t.Parallel()
	f, dir := newFleet(t, 1, newProxies(t, 1)), t.TempDir()
	script := "touch " + dir + "/ready; until test -e " + dir + "/go; do sleep 0.02; done"
	p := newProgram(t, f.way.endpoints(), []string{"once", "job", "--every", "1h", "--ttl", "1h", "--", "sh", "-c", script}).start()
	eventually(t, "the command runs", func() bool { return exists(filepath.Join(dir, "ready")) })
	dog := watchdogOf(t, p.Process.Pid)
	f.way.cut()
	touch(t, filepath.Join(dir, "go"))
	eventually(t, "the watchdog has ended", func() bool { return unix.Kill(dog, 0) != nil })
	send(t, p.Process.Pid, unix.SIGTERM)
	// On a slow machine, the signal may still count as one for the command.
	says := map[int]string{0: "could not be recorded", exit.Signal + int(unix.SIGTERM): "does not count as done"}
	if code := p.end(); says[code] == "" || !strings.Contains(p.err.String(), says[code]) {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

// The command may have failed because another had the lock. As in lock, the loss is reported first.
func TestOnceThatFailsUnderAForcedLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	dir := t.TempDir()
	script := "touch " + dir + "/ready; until test -e " + dir + "/go; do sleep 0.02; done; exit 3"
	p := f.raftlock("once", "job", "--every", "1h", "--ttl", "1h", "--", "sh", "-c", script).start()
	eventually(t, "the command runs", func() bool { return exists(filepath.Join(dir, "ready")) })
	f.ends("release job --force", 0, "")
	touch(t, filepath.Join(dir, "go"))
	if code := p.end(); code != exit.Lost || !strings.Contains(p.err.String(), "does not count as done") {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

// The job does not run until somebody acts. So the message must name the record, and the remedy.
func TestOnceNamesTheRecordOfAnotherIdentity(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "billing", Lock: []string{"*"}, Look: []string{"*"}}, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	f := &fleet{t: t, members: []*embed.Member{m}}
	outdated := map[string]string{"once_until": "2000-01-01T00:00:00.000Z"}
	if _, err := f.client().Acquire(t.Context(), &client.AcquireRequest{LockID: "job:done", ClientID: "member", TTL: time.Hour, Metadata: outdated}); err != nil {
		t.Fatal(err)
	}
	p := f.raftlock("once", "job", "--every", "1h", "--", "true")
	code, said := p.run(), p.err.String()
	if code != exit.Failed || !strings.Contains(said, `"job:done"`) || !strings.Contains(said, "by force") || strings.Contains(said, "code:") {
		t.Errorf("exit code %d: %s", code, said)
	}
}

func TestJobsWaitOutAnOutage(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"once", "a", "--every=20h"}, {"cron", "a", "@every 1s"}} {
		t.Run(args[0], func(t *testing.T) {
			t.Parallel()
			way, dir := newProxies(t, 1), t.TempDir()
			door := way.listeners[0].(*net.TCPListener)
			var refusing sync.WaitGroup
			refusing.Go(func() {
				for conn, err := door.Accept(); err == nil; conn, err = door.Accept() {
					_ = conn.Close()
				}
			})
			log, err := os.Create(filepath.Join(dir, "log"))
			noError(t, err)
			defer log.Close()
			p := newProgram(t, way.endpoints(), append(args, "--", "touch", "ran"))
			p.Dir, p.Stderr = dir, log
			p.start()
			eventually(t, "it says that it waits", func() bool {
				said, _ := os.ReadFile(log.Name())
				return strings.Contains(string(said), "the job a is waiting") || p.ended()
			})
			noError(t, door.SetDeadline(time.Now()))
			refusing.Wait()
			noError(t, door.SetDeadline(time.Time{}))
			newFleet(t, 1, way)
			eventually(t, "the job runs", func() bool { return p.ended() || exists(filepath.Join(dir, "ran")) })
			if !exists(filepath.Join(dir, "ran")) {
				t.Errorf("it has given up with the exit code %d", p.end())
			}
		})
	}
}

func TestOnceGivesUpAfterItsPeriod(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.occupy("hung")
	f.ends("once hung --every 1s -- true", exit.NotAcquired, "the lock hung is still held by other")
	f.ends("once job --and hung --every 1s -- true", exit.NotAcquired, "the lock hung is still held by other")
	eventually(t, "nothing is left", func() bool { return f.waiters("hung") == 0 && f.owner("job") == "" })
}

func TestOnceCommandTellsOfAnotherPeriod(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.ends("once job --every 24h -- true", 0, "")
	for every, says := range map[string]string{"24h": "", "23h59m": "", "1m": "period of 24h0m0s has succeeded under that name; give each job its own name", "7d": "--and"} {
		if out := f.ends("once job --every "+every+" -- echo ran", 0, says); out != "" {
			t.Errorf("with --every %s, the job is repeated", every)
		}
	}
}
