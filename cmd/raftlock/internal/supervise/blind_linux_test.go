package supervise

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// limitFiles lets the supervisor open no more files, until undo is called.
func (r *rig) limitFiles() (undo func()) {
	r.t.Helper()
	var before unix.Rlimit
	pid := r.cmd.Process.Pid
	if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &before); err != nil {
		r.t.Fatalf("the supervisor has ended: %v", err)
	}
	_ = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: before.Max}, nil) // it may have ended
	return func() { _ = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &before, nil) }
}

// endsWithoutFiles runs a script of two parts. During the second, the supervisor can open no
// files. It must still report that the script has exited with 3.
func endsWithoutFiles(t *testing.T, first, second string) *rig {
	t.Helper()
	r := start(t, job{
		Script: first + "\nsay waiting; until [ -e go ]; do sleep 0.01; done; " + second,
		TTL:    long, Grace: time.Millisecond, NoTerminal: true,
	})
	r.hears("waiting")
	r.limitFiles()
	r.tell("go")
	if o := r.result(); o.Code != 3 || o.Reason != ByItself {
		t.Errorf("%+v", o)
	}
	return r
}

// The table cannot be read any more when the command ends. The supervisor must not keep the
// lock for ever.
func TestUnreadableTableIsNotWaitedForForEver(t *testing.T) {
	t.Parallel()
	r := endsWithoutFiles(t, "trap '' TERM; sleep 600 &", "exit 3")
	r.died()
}

// Only one SIGCHLD tells of a traced thread's end, and /proc may not show the thread then.
// Here files are short. A list of threads also has gaps while other threads end.
func TestTracedThreadIsReapedWithoutTheTable(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	endsWithoutFiles(t, "", "exec "+self+" "+traced)
}

// Files are short now and then. A process whose line cannot be read has not ended for that.
func TestShortageOfFilesHidesNobody(t *testing.T) {
	t.Parallel()
	r := start(t, job{
		Script: `timeout 600 sh -c 'trap "" TERM; : >ready; until [ -e done ]; do sleep 0.01; done' &
until [ -e go ]; do sleep 0.01; done`,
		TTL: long, Grace: long / 2, NoTerminal: true,
	})
	r.hears("ready")
	r.tell("go")
	defer r.tell("done")
	for end := Now().Add(500 * time.Millisecond); Now() < end; {
		if r.cmd.Process.Signal(unix.SIGWINCH) != nil { // it looks after each event
			t.Fatal("the supervisor has ended, and a process of its command runs")
		}
		undo := r.limitFiles()
		<-time.After(20 * time.Microsecond)
		undo()
		<-time.After(20 * time.Microsecond)
	}
	r.tell("done")
	if o := r.result(); o.Code != 0 || r.lives() {
		t.Errorf("it has returned, perhaps before its family has ended: %+v", o)
	}
}

// With thousands of processes, a read of the table takes longer than Guard. SIGKILL for the
// group must not wait for it. Here the read lasts until the command has died.
func TestSlowTableDoesNotPutOffSIGKILL(t *testing.T) {
	t.Parallel()
	const short = 100 * time.Millisecond
	t.Run("watchdog", func(t *testing.T) {
		t.Parallel()
		script, undo := slowTable(t)
		defer undo()
		// startReady may wait for a supervisor's end, so the table must be fast until it returns.
		script = "trap '' TERM; say ready; until [ -e go ]; do sleep 0.01; done\n" + script
		r := startReady(t, job{Script: script, TTL: 7 * short, Grace: short, Guard: short, NoTerminal: true, OwnMounts: true}, nil)
		r.kill(unix.SIGSTOP)
		r.tell("go")
		r.died()
	})
	t.Run("supervisor", func(t *testing.T) {
		t.Parallel()
		script, undo := slowTable(t)
		defer undo()
		r := start(t, job{Script: script, TTL: long, Grace: short, LostLater: true, NoTerminal: true, OwnMounts: true})
		r.hears("ready")
		r.died()
	})
}

// A read of the table begins long before SIGTERM is due, and hangs. The other process cannot help.
func TestEarlyReadDoesNotPutOffSIGKILL(t *testing.T) {
	t.Parallel()
	const short = 100 * time.Millisecond
	j := job{TTL: 7 * short, Grace: short, Guard: short, NoTerminal: true, OwnMounts: true}
	// On a slow machine, the time may be over before the table is slow.
	hang := func(t *testing.T, j job, script, last string) (r *rig, command int) {
		j.Script = "trap '' TERM; echo $$ >command; say ready; until [ -e go ]; do sleep 0.01; done; rm ready\n" +
			"(" + script + ") &\nuntil [ -e ready ]; do sleep 0.01; done; say slow; " + last
		r = startReady(t, j, nil)
		command = r.pidIn("command")
		t.Cleanup(func() {
			if t.Failed() {
				_ = unix.Kill(-command, unix.SIGKILL)
			}
		})
		r.tell("go")
		eventually(t, "the table is slow", func() bool { return r.has("slow") || !r.lives() })
		return r, command
	}
	t.Run("watchdog", func(t *testing.T) {
		t.Parallel()
		script, undo := slowTable(t)
		defer undo()
		j := j
		j.Renew = true
		r, _ := hang(t, j, script, "wait")
		r.skipEnds() // it reads the table after a new end
		_ = r.cmd.Process.Signal(unix.SIGSTOP)
		r.died()
	})
	t.Run("supervisor", func(t *testing.T) {
		t.Parallel()
		script, undo := slowTable(t)
		defer undo()
		r, command := hang(t, j, script, "exit")
		eventually(t, "the command has ended", func() bool { p := r.child(command); return p.pid == 0 || p.ended() })
		table, _ := processes() // the supervisor reads it by now, too
		for _, p := range table {
			if p.parent == r.cmd.Process.Pid && p.session == p.pid { // the watchdog, unless all is over
				_ = unix.Kill(p.pid, unix.SIGKILL)
			}
		}
		r.died()
	})
}

// The supervisor's read hangs after the command has ended, and the watchdog's after a new end.
// Both must go on taking orders, or a worker is ended although the lock was renewed.
// The worker ignores SIGHUP: see TestHaltedGroupIsHaltedAgain.
func TestNewEndsDoNotWaitForARead(t *testing.T) {
	t.Parallel()
	script, undo := slowTable(t)
	defer undo()
	script = "echo $$ >command; trap '' TERM HUP; sleep 600 & echo $! >worker\n(" + script + ") &\nuntil [ -e go ]; do sleep 0.01; done"
	r := start(t, job{Script: script, TTL: long, Grace: pace, Renew: true, RenewOften: true, NoTerminal: true, OwnMounts: true})
	r.hears("ready")
	r.tell("go")
	eventually(t, "the command has ended", func() bool { return r.child(r.pidIn("command")).ended() })
	r.skipEnds()
	r.kill(unix.SIGKILL) // the watchdog hears of that after the ends
	eventually(t, "the worker is halted", func() bool { return r.child(r.pidIn("worker")).state == 'T' })
	undo()
	r.died()
}

// A killed supervisor closes its pipe first, and makes the group an orphan later. If the watchdog
// stops the group in between, the kernel sends SIGHUP and SIGCONT. Here the test sends them.
func TestHaltedGroupIsHaltedAgain(t *testing.T) {
	t.Parallel()
	script, undo := slowTable(t)
	defer undo()
	script = "echo $$ >command; trap '' TERM HUP; sleep 600 & echo $! >worker\n" + script
	r := start(t, job{Script: script, TTL: long, Grace: pace, NoTerminal: true, OwnMounts: true})
	r.hears("ready")
	r.kill(unix.SIGKILL)
	halted := func() bool { return r.child(r.pidIn("worker")).state == 'T' }
	eventually(t, "the worker is halted", halted)
	group := r.pidIn("command")
	if err := errors.Join(unix.Kill(-group, unix.SIGHUP), unix.Kill(-group, unix.SIGCONT)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the worker is halted again", halted)
	undo()
	r.died()
}

// skipEnds waits until the supervisor has taken some more ends, or is gone.
func (r *rig) skipEnds() {
	r.t.Helper()
	for range len(r.lines) + 4 {
		select {
		case <-r.lines:
		case <-time.After(patience):
			r.t.Fatal("the supervisor takes no new ends")
		}
	}
}

// The watchdog stops the group if a read of the table lasts too long. The SIGTERM that follows
// the read must not come with SIGCONT: another may have the lock by then.
func TestLateSIGTERMContinuesNobody(t *testing.T) {
	t.Parallel()
	r := start(t, job{Script: stubborn, TTL: long, NoTerminal: true})
	group := r.command().pid
	if err := unix.Kill(group, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the command is stopped", func() bool { return r.child(group).state == 'T' })
	dog := &watcher{out: &lockedBuffer{}, log: &lockedBuffer{}}
	dog.take(order{Group: group, Grace: long, End: Now()})
	dog.begin("it is late")
	<-dog.told
	if r.child(group).state != 'T' {
		t.Error("the command runs again after its end")
	}
}

// A read of the table begins before SIGKILL is due, and fails long after that. The watchdog has
// only stopped the group by then, and must not go yet.
func TestSlowReadThatFailsIsFollowedBySIGKILL(t *testing.T) {
	t.Parallel()
	script, undo := slowTable(t)
	defer undo()
	// The watchdog's message comes after its first read.
	script = "trap '' TERM; echo $$ >pid; say waiting; until [ -e go ]; do sleep 0.01; done\n" + script
	r := start(t, job{Script: script, TTL: long, Grace: 250 * time.Millisecond, NoTerminal: true, OwnMounts: true})
	r.hears("waiting")
	group, dog := r.pidIn("pid"), r.watchdog()
	r.kill(unix.SIGKILL)
	eventually(t, "the watchdog has begun", func() bool { return strings.Contains(r.log.String(), "nobody renews") })
	r.tell("go")
	eventually(t, "the command is halted", func() bool { return !r.lives() || r.child(group).state == 'T' })
	<-time.After(blindPatience)
	_ = unix.Prlimit(dog, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: 3}, nil) // it may have ended
	undo()
	defer func() {
		if t.Failed() {
			_ = unix.Kill(-group, unix.SIGKILL)
		}
	}()
	r.died()
}

// The read that follows a new end would put off SIGTERM. So there is none once that is due.
func TestLateEndBringsNoReadOfTheTable(t *testing.T) {
	t.Parallel()
	for ending, end := range map[bool]Instant{true: Now().Add(long), false: Now()} {
		dog := &watcher{out: &lockedBuffer{}, ending: ending}
		dog.take(order{Group: os.Getppid(), End: Now()})
		dog.take(order{End: end})
		dog.finishRead()
		if len(dog.known) > 0 {
			t.Errorf("it has read the table; SIGTERM was sent: %v", ending)
		}
	}
}

// slowTable is a stubborn script that makes reads of the table last until undo is called.
// It puts a named pipe in the place of a stranger's line. It skips the test if it cannot mount.
func slowTable(t *testing.T) (script string, undo func()) {
	t.Helper()
	if err := exec.Command("unshare", "-m", "mount", "--bind", "/dev/null", "/proc/1/stat").Run(); err != nil {
		t.Skip("this user cannot mount: ", err)
	}
	pipe, stranger := filepath.Join(t.TempDir(), "line"), exec.Command("sleep", "600")
	if err := errors.Join(unix.Mkfifo(pipe, 0o600), stranger.Start()); err != nil {
		t.Fatal(err)
	}
	script = fmt.Sprintf("trap '' TERM; mount --bind '%s' /proc/%d/stat || exit\n", pipe, stranger.Process.Pid)
	return script + forever, func() {
		_, _ = stranger.Process.Kill(), stranger.Wait()
		if writer, err := os.OpenFile(pipe, os.O_RDWR, 0); err == nil {
			_ = writer.Close() // who waits reads an empty line
		}
	}
}

// tell makes a file that the script waits for.
func (r *rig) tell(word string) {
	r.t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, word), nil, 0o600); err != nil {
		r.t.Fatal(err)
	}
}

// A command may leave orphans all the time. A read of the table for each would keep the
// supervisor busy, and hold up new ends and signals.
func TestOrphanIsReapedWithoutTheTable(t *testing.T) {
	t.Parallel()
	r := start(t, job{
		Script: "say waiting; until [ -e go ]; do sleep 0.01; done; (true & echo $! >orphan)\n" + forever,
		TTL:    long, NoTerminal: true,
	})
	r.hears("waiting")
	defer r.limitFiles()()
	r.tell("go")
	r.hears("ready")
	orphan := r.pidIn("orphan")
	eventually(t, "the orphan is reaped", func() bool { return unix.Kill(orphan, 0) != nil })
}
