package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/embed"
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
		if code := p.end(); code != exitLost || attempts == 5 {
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
	f.ends("once job -- true", exitUsage, "--every is missing")
	f.ends("once job --every 1ms -- true", exitUsage, "at least 1s")
	f.ends("once job --every 9000h -- true", exitUsage, "'period': must be within")
	f.ends("once job --every 1h --try --wait 1s -- true", exitUsage, "give one of them")
	f.ends("once job --every 1h --and job:done -- true", exitUsage, "records the job's success")
	f.ends("once job --every 1h", exitUsage, "raftlock once job [flags] -- COMMAND")
	f.ends("once job --every 1h --endpoints 127.0.0.1:1 -- true", exitNoCluster, "no member can be reached")
	f.ends("once taken --every 1h --try -- true", exitNotAcquired, "held by other")
	f.ends("once taken --every 1h --wait 200ms -- true", exitNotAcquired, "within 200ms")
	f.ends("once job --every 1h -- no-such-command", exitNotFound, "no command")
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
		if code := waits.end(); code != exitSignal+int(sig) {
			t.Errorf("%v while it waits: exit code %d: %s", sig, code, &waits.err)
		}
		eventually(t, "the second has left", func() bool { return f.waiters("job") == 0 })
		send(t, p.Process.Pid, sig)
		if code := p.end(); code != exitSignal+int(sig) || !strings.Contains(p.err.String(), "does not count as done") {
			t.Errorf("%v: exit code %d: %s", sig, code, &p.err)
		}
	}
	p, _ := f.polite("once", "job", "--every", "1h", "--ttl", "6s")
	f.ends("release job --force", 0, "")
	if code := p.end(); code != exitLost {
		t.Errorf("after a loss: exit code %d: %s", code, &p.err)
	}
	if _, token := f.holder("job:done"); token != 0 {
		t.Error("a success was recorded")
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

func TestLockCommandSet(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	f.occupy("taken")
	f.ends("lock a --and taken --try -- true", exitNotAcquired, "held by other")
	p, token := f.polite("lock", "b", "--and", "c,d", "--and", "a", "--try", "--client-id", "me", "--ttl", "6s")
	if owner, last := f.holder("c,d"); owner != "me" || fmt.Sprint(last) != token {
		t.Errorf("the command has token %s; the last lock has %d, and is held by %q", token, last, owner)
	}
	f.ends("release a --force", 0, "")
	if code := p.end(); code != exitLost {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
	for _, lock := range []string{"b", "c,d"} {
		if owner, _ := f.holder(lock); owner != "" {
			t.Errorf("%s is still held", lock)
		}
	}
}

// granting grants and renews whatever it is asked for.
type granting struct{ client.Client }

func (granting) Renew(_ context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return &client.RenewResult{Renewed: true, Lock: &client.Lock{ExpiresAt: time.Now().Add(req.NewTTL)}}, nil
}

func TestWitnessTakesTheLockThatEndsFirst(t *testing.T) {
	w := newWitness(granting{}, time.Minute, "a", "b")
	for _, step := range []struct {
		lock      string
		ttl, want time.Duration
	}{{"a", 3 * time.Hour, 0}, {"b", time.Hour, time.Hour}, {"a", 5 * time.Hour, time.Hour}, {"b", 9 * time.Hour, 5 * time.Hour}} {
		if _, err := w.Renew(t.Context(), &client.RenewRequest{LockID: step.lock, NewTTL: step.ttl}); err != nil {
			t.Fatal(err)
		}
		for _, end := range []supervise.Instant{<-w.ends, w.first()} {
			if left := max(0, end.Sub(supervise.Now())).Round(time.Hour); left != step.want {
				t.Errorf("after %s for %v, %v are left, want %v", step.lock, step.ttl, left, step.want)
			}
		}
	}
}

// unknowing is a client whose cluster knows no lock.
type unknowing struct{ client.Client }

func (unknowing) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return nil, client.ErrLockNotFound
}

// Once checks its period with a renewal of NAME:done that always fails.
func TestWitnessBlamesOnlyItsOwnLocks(t *testing.T) {
	w := newWitness(unknowing{}, time.Minute, "job")
	for _, lock := range []string{"job:done", "job"} {
		if _, err := w.Renew(t.Context(), &client.RenewRequest{LockID: lock}); !errors.Is(err, client.ErrLockNotFound) {
			t.Fatal(err)
		}
		if why := w.whyNotRenewed(); (why != "") != (lock == "job") {
			t.Errorf("after a renewal of %s, the reason is %q", lock, why)
		}
	}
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
	says := map[int]string{0: "could not be recorded", exitSignal + int(unix.SIGTERM): "does not count as done"}
	if code := p.end(); says[code] == "" || !strings.Contains(p.err.String(), says[code]) {
		t.Errorf("exit code %d: %s", code, &p.err)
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
		if code := p.end(); code != exitLost || !strings.Contains(p.err.String(), says) {
			t.Errorf("%s: exit code %d: %s", line, code, &p.err)
		}
	}
	if f.owner("job:done") == "" {
		t.Error("no success was recorded")
	}
}

// The hold expires while Once tries to record. The error of Once has the warning's sentence, too.
func TestOnceWarnsOnceOfAMissingRecord(t *testing.T) {
	var log strings.Builder
	o := &once{locking: locking{name: "job", log: &log}}
	unrecorded := fmt.Errorf("job %q succeeded, but that could not be recorded, so it may run again: %w", o.name, client.ErrLockLost)
	if err := o.succeeded(newWitness(nil, time.Second), unrecorded); err != nil || strings.Count(log.String(), "may run again") != 1 {
		t.Errorf("%v: %s", err, &log)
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
	if code := p.end(); code != exitLost || !strings.Contains(p.err.String(), "does not count as done") {
		t.Errorf("exit code %d: %s", code, &p.err)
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
			if code := p.end(); code != exitLost {
				t.Errorf("exit code %d: %s", code, &p.err)
			}
		})
	}
}
