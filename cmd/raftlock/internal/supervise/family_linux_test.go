package supervise

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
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
	eventually(t, "the watchdog has begun", func() bool { return strings.Contains(r.log.String(), "no longer renewed") })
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

// The command dies of the watchdog's SIGTERM, and the supervisor sees that before it
// hears the watchdog. A descendant with a session of its own is ended all the same.
//
// It is not parallel: nothing else may be started while this process starts a gate.
func TestDaemonIsEndedIfTheWatchdogIsHeardLate(t *testing.T) {
	r := &rig{t: t, dir: t.TempDir()}
	t.Chdir(r.dir)
	if err := os.WriteFile("stubborn", []byte(stubborn), 0o600); err != nil {
		t.Fatal(err)
	}
	spec := Spec{
		Path: "/bin/sh", Args: []string{"sh", "-c", "setsid sh stubborn & wait"}, Env: os.Environ(),
		Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr, Name: "jobs", Grace: 500 * time.Millisecond,
	}
	s := &supervisor{Spec: spec, end: Now().Add(long), family: family{known: map[int]int{}}}
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	daemon := r.command()
	s.family.left() // notes the daemon, as this process adopts no orphans

	// The watchdog's time is over: the last renewal has not reached it.
	if err := s.dog.tell(order{End: Now().Add(spec.Grace)}); err != nil {
		t.Fatal(err)
	}
	for range s.events { // until the command has ended
	}
	s.events = nil
	s.look()
	if result, err := s.run(); err != nil || result.Reason != OutOfTime {
		t.Errorf("%+v, %v", result, err)
	}
	if p := r.child(daemon.pid); p.started == daemon.started && !p.ended() {
		t.Error("the daemon runs without the lock")
		s.family.kill()
	}
}

// Each process of a job starts the next and ends at once. So the job's group has no
// leader, and the process table rarely shows one of them alive.
func TestChainInAnotherGroupIsEnded(t *testing.T) {
	t.Parallel()
	// After a failure, the removal of the directory ends the chain.
	const script = "echo 'trap \"\" TERM; sh chain &' >chain\nbash -c 'set -m; sh chain & wait'\n"
	for name, j := range map[string]job{
		"left behind": {Script: script + "say ready"},
		"lost":        {Script: script + forever, LostLater: true},
	} {
		t.Run(name, func(t *testing.T) {
			j.TTL, j.Grace = long, 20*time.Millisecond
			r := start(t, j)
			r.hears("ready")
			r.result()
			r.died()
		})
	}
}

// Each process starts the next in a new group, and ends before the table is read to its end.
// The supervisor is stopped, so the table grows by those who have ended.
func TestChainOfGroupsIsEnded(t *testing.T) {
	testsize.LongOnly(t) // it takes a TTL
	t.Parallel()
	// After a failure, the removal of the directory ends the chain.
	const script = "echo 'trap \"\" TERM; sleep 0.005; set -m; bash chain &' >chain\nbash chain 2>/dev/null\n"
	r := startReady(t, job{Script: script + forever, Renew: true}, nil)
	r.kill(unix.SIGSTOP)
	r.died()
}

// A member that has ended stands for its group, in which it may have left a child.
func TestTargetsOfASignal(t *testing.T) {
	const command = 1 << 30 // above every real pid
	f := family{group: command, known: map[int]int{}}
	table := map[int]process{}
	for _, p := range []process{
		{pid: command, group: command},
		{pid: command + 2, parent: command, group: command + 1, state: 'Z'}, // the leader is gone
		{pid: command + 3, group: command + 3},                              // a stranger
		{pid: command + 4, parent: command, group: command + 3},
		{pid: command + 5, parent: command, group: command + 3, state: 'Z'},
		{pid: command + 6, parent: command, group: -1, state: 'X'},
		{pid: command + 7, parent: command, group: 0}, // of another PID namespace
	} {
		table[p.pid] = p
	}
	want := []int{-(command + 1), -command, command + 4, command + 7}
	if got := f.targets(table); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// A job has had its own group since before the last renewal. Later it starts a worker
// and ends. With the supervisor dead, only that group leads to the worker.
func TestOrphanInTheGroupOfAJob(t *testing.T) {
	t.Parallel()
	const worker = "cat >worker <<'END'\n" + stubborn + "END\n"
	const inner = "echo 'echo $$ >job.tmp; mv job.tmp job; until test -e go; do sleep 0.1; done; sh worker &' >start\n"
	r := start(t, job{Script: worker + inner + "echo $$ >command\nbash -c 'set -m; sh start & wait'\nsay ended\nsleep 45", TTL: long})
	r.hears("job")
	// This test is the only watchdog, and knows of no adopter.
	dog := &watcher{out: &lockedBuffer{}}
	dog.take(order{Group: r.pidIn("command"), End: Now().Add(long)})
	dog.take(order{End: Now().Add(long)})
	dog.finishRead()
	r.tell("go")
	r.hears("ended")
	orphan := r.command()
	if !slices.ContainsFunc(dog.family().left(), func(p process) bool { return p.pid == orphan.pid }) {
		t.Error("the watchdog does not see the worker")
	}
	r.kill(unix.SIGSTOP) // or the supervisor would end the worker
	dog.family().kill()
	r.died()
}

// A shell has jobs in the background, and then becomes the supervisor, as bash -c does. Their orphans
// fall to the supervisor: in its group, or in a job's own group or session. They are not the
// command's, unlike an orphan in a new group.
func TestOrphanOfAnEarlierJobIsLeftAlone(t *testing.T) {
	t.Parallel()
	// After a failure, the removal of the directory ends the orphan.
	const earlier = `cat >job <<'END'
until test -e go; do sleep 0.02; done
($2 sh -c 'until test -e ask || ! test -e go; do sleep 0.02; done; : >answer-$0' $1 &); : >orphaned-$1
END
{ sh job plain & timeout 600 sh job group & setsid sh job session 'timeout 600' & } >/dev/null 2>&1`
	const script = "say go; for job in plain group session; do until test -e orphaned-$job; do sleep 0.02; done; done\n"
	for name, c := range map[string]struct {
		last string
		end  func(*rig)
	}{
		"supervisor": {inJob("trap '' TERM", "exec sleep 45") + "say ready", func(r *rig) { r.result() }},
		"watchdog":   {forever, func(r *rig) { r.skipEnds(); r.kill(unix.SIGKILL) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, job{Before: earlier, Script: script + c.last, TTL: long, Grace: pace, Renew: true, RenewOften: true, NoTerminal: true})
			r.hears("ready")
			c.end(r)
			r.died()
			r.tell("ask")
			for _, job := range []string{"plain", "group", "session"} {
				r.hears("answer-" + job)
			}
		})
	}
}

// The system may give the number of a job's group to strangers.
func TestReusedGroupIsNoJob(t *testing.T) {
	const group = 1 << 30 // above every real pid
	for name, table := range map[string]map[int]process{
		"another session": {group + 1: {pid: group + 1, group: group, session: 8}},
		"another leader":  {group: {pid: group, group: group, session: 7}},
	} {
		f := family{group: group - 1, known: map[int]int{}, jobs: map[int]int{group: 7}}
		if got := f.targets(table); !slices.Equal(got, []int{-f.group}) {
			t.Errorf("%s: targets %v", name, got)
		}
	}
}

// A thread other than the first calls exec. For a moment, Linux shows the old first thread under
// the pid: dead, and without parent, group and threads. The process has not ended.
func TestExecOfAnotherThreadIsNoEnd(t *testing.T) {
	t.Parallel()
	const (
		removed = "7 (job) X 0 -1 -1 0 -1 0 0 0 0 0 0 0 0 0 20 0 0 0 99"
		running = "7 (job) R 5 7 3 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 99"
	)
	for name, c := range map[string]struct {
		lines []string
		runs  bool
	}{
		"an exec": {[]string{removed, running}, true},
		"an end":  {[]string{removed}, false},
	} {
		p, ok, err := readProcess(func(string) ([]byte, error) {
			if len(c.lines) == 0 {
				return nil, os.ErrNotExist
			}
			line := c.lines[0]
			c.lines = c.lines[1:]
			return []byte(line), nil
		}, 7)
		if err != nil || !ok || p.ended() == c.runs {
			t.Errorf("%s: %+v, %v, %v", name, p, ok, err)
		}
	}
}

// The supervisor reaps a watchdog that has died. A process of the command may then get its number.
//
// It is not parallel: nothing else may be started while this process starts a gate.
func TestOrphanWithTheNumberOfADeadWatchdog(t *testing.T) {
	for name, end := range map[string]func(*supervisor){
		"killed": func(s *supervisor) {
			_ = s.dog.cmd.Process.Kill()
			s.heard(<-s.said, false)
		},
		"dismissed": func(*supervisor) {},
	} {
		spec := Spec{Path: "/bin/sh", Args: []string{"sh", "-c", ":"}, Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr}
		s := &supervisor{Spec: spec, end: Now().Add(long), family: family{known: map[int]int{}}}
		if err := s.start(); err != nil {
			t.Fatal(err)
		}
		end(s)
		if _, err := s.run(); err != nil {
			t.Fatal(err)
		}
		s.last.close()
		s.family.adopter = os.Getpid()
		pid := s.dog.cmd.Process.Pid
		orphan := process{pid: pid, parent: s.family.adopter, group: pid, session: pid}
		if len(s.family.living(map[int]process{pid: orphan})) == 0 {
			t.Errorf("the watchdog was %s, and the orphan is spared", name)
		}
	}
}

// After unshare --pid, a script's group belongs to another namespace, and shows as 0.
func TestOrphanOfAnEarlierJobInGroupZero(t *testing.T) {
	const command, job = 1 << 30, 1<<30 + 1 // above every real pid
	f := family{group: command, adopter: os.Getpid(), others: []int{job}, known: map[int]int{}}
	table := map[int]process{}
	for i, group := range []int{0, job, command + 2} {
		table[job+1+i] = process{pid: job + 1 + i, parent: f.adopter, group: group}
	}
	if got := f.living(table); len(got) != 1 || got[0].group != command+2 {
		t.Errorf("the members are %v, want only the orphan in a new group", got)
	}
}

// startHidden runs a job whose script starts "$hidden": a shell that /proc hides. At SIGTERM, that
// shell takes a moment to clean up, without a child. Then it says "clean".
// within is an optional wrapper command, such as unshare. The mount and the supervisor run inside it.
func startHidden(t *testing.T, j job, within ...string) *rig {
	t.Helper()
	const hide = "mount -t proc -o hidepid=2,gid=65534 proc /proc && exec setpriv --bounding-set=-all --inh-caps=-all "
	probe := exec.Command("sh", "-c", hide+"test ! -e /proc/1/stat")
	probe.SysProcAttr = &unix.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("hide processes: %v: %s", err, out)
	}
	run := hide + `"$0"`
	if len(within) > 0 {
		if out, err := exec.Command(within[0], append(within[1:], "true")...).CombinedOutput(); err != nil {
			t.Skipf("%v: %v: %s", within, err, out)
		}
		run = "exec " + strings.Join(within, " ") + " sh -c '" + run + `' "$0"`
	}
	// A program that its user cannot read is not dumpable.
	j.Before = `cp /bin/sh sh && chmod 111 sh && export hidden='./sh hidden' && cat >hidden <<'END'
trap 'i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done; : >clean; exit' TERM
: >ready
for i in $(seq 3000); do sleep 0.01; done
END
` + run
	j.TTL, j.Grace, j.NoTerminal, j.OwnMounts = long, patience/2, true, true
	return start(t, j)
}

// With hidepid, the table lacks a process that is not dumpable. It must get its time after SIGTERM.
func TestHiddenProcessOfTheGroupMayCleanUp(t *testing.T) {
	t.Parallel()
	t.Run("left behind", func(t *testing.T) {
		t.Parallel()
		r := startHidden(t, job{Script: "$hidden & until [ -e ready ]; do sleep 0.01; done"})
		if o := r.result(); o.Reason != ByItself || r.lives() || !r.has("clean") {
			t.Errorf("it has returned before the cleanup: %+v", o)
		}
	})
	t.Run("left behind in a container", func(t *testing.T) { // process 1 is the supervisor, so /proc shows it
		t.Parallel()
		r := startHidden(t, job{Script: "$hidden & until [ -e ready ]; do sleep 0.01; done"}, "unshare", "--pid", "--fork", "--kill-child")
		if o := r.result(); o.Reason != ByItself || !r.has("clean") {
			t.Errorf("it has returned before the cleanup: %+v", o)
		}
	})
	t.Run("lost", func(t *testing.T) {
		t.Parallel()
		r := startHidden(t, job{Script: "exec $hidden", LostLater: true})
		if o := r.result(); o.Reason != LockLost || !r.has("clean") {
			t.Errorf("it has returned before the cleanup: %+v", o)
		}
	})
	t.Run("supervisor killed", func(t *testing.T) {
		t.Parallel()
		r := startHidden(t, job{Script: "exec $hidden"})
		r.hears("ready")
		r.kill(unix.SIGKILL)
		if r.died(); !r.has("clean") {
			t.Error("it was killed before its cleanup")
		}
	})
}

// stubborn ignores SIGTERM. It outlasts the patience of a test, and then ends by itself.
const stubborn = "trap '' TERM\necho $$ >pid.tmp && mv pid.tmp ready\nsleep 45\n"

// innerLock is a shell command that runs a script under a second supervisor. That
// one gives its command minutes to end, so only the outer watchdog can end it in time.
func innerLock(t *testing.T, script string) string {
	t.Helper()
	text, err := json.Marshal(job{Script: script, TTL: long, Grace: long / 3})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "job")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf(`env %s="$(cat %s)" %s`, jobEnv, file, self)
}

// command waits until the stubborn script runs, and returns its process.
func (r *rig) command() process {
	r.t.Helper()
	r.hears("ready")
	return r.child(r.pidIn("ready"))
}

// pidIn reads a number that the script has written to a file.
func (r *rig) pidIn(file string) (pid int) {
	r.t.Helper()
	if text, err := os.ReadFile(filepath.Join(r.dir, file)); err != nil {
		r.t.Fatal(err)
	} else if _, err := fmt.Sscan(string(text), &pid); err != nil {
		r.t.Fatal(err)
	}
	return pid
}

// The outer supervisor is killed. Its watchdog ends the inner command too, though
// that has a group of its own and loses its parent on the way.
func TestLockWithinALock(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"two locks":   "exec " + innerLock(t, stubborn),
		"three locks": "exec " + innerLock(t, "exec "+innerLock(t, stubborn)),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, job{Script: script, TTL: long, Grace: 300 * time.Millisecond})
			inner := r.command().parent
			r.kill(unix.SIGKILL)
			eventually(t, "the watchdog has begun", func() bool { return strings.Contains(r.log.String(), "no longer renewed") })
			// The watchdog's SIGKILL does this a moment later. Here it always
			// comes before the watchdog's next look.
			_ = unix.Kill(inner, unix.SIGKILL) // it may be dead already
			r.died()
		})
	}
}

// The watchdog notes the command's descendants at each renewal. So it finds them when
// their parents die together with the supervisor.
func TestOrphansOfAKilledSupervisor(t *testing.T) {
	t.Parallel()
	dog := &watcher{out: &lockedBuffer{}}
	r := start(t, job{Script: "exec " + innerLock(t, stubborn), TTL: long})
	command := r.command()
	inner, outerDog := command.parent, r.watchdog()
	dog.take(order{Group: inner, End: Now().Add(long)})
	dog.take(order{End: Now().Add(long)})
	dog.finishRead()

	// This test is the only watchdog of the outer lock from here on.
	r.kill(unix.SIGSTOP)
	for _, pid := range []int{outerDog, r.cmd.Process.Pid, inner} {
		if err := unix.Kill(pid, unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the command is an orphan", func() bool { return r.child(command.pid).parent != inner })
	dog.family().kill()
	r.died()
}

// A pid that the system has given to another process is no member any more.
func TestReusedPidIsNoMember(t *testing.T) {
	f := family{group: -10, known: map[int]int{}}
	f.living(map[int]process{-10: {pid: -10, group: -10}, -11: {pid: -11, parent: -10, group: -11, started: 5}})
	for started, want := range []int{5: 1, 6: 0} {
		again := family{group: f.group, known: maps.Clone(f.known)}
		if got := again.living(map[int]process{-11: {pid: -11, group: -11, started: started}}); len(got) != want {
			t.Errorf("a process that started at %d: members %v, want %d", started, got, want)
		}
	}
}

// Where /proc tells of others, nobody could say who is left of a command.
func TestForeignProcessTable(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Env = append(os.Environ(), jobEnv+`={"Script":"exit 0","TTL":60000000000}`)
	cmd.SysProcAttr = &unix.SysProcAttr{Cloneflags: unix.CLONE_NEWPID}
	cmd.WaitDelay = patience
	out, err := cmd.Output()
	if errors.Is(err, unix.EPERM) {
		t.Skip("only root can make a PID namespace")
	}
	if err != nil || !strings.Contains(string(out), "another PID namespace") {
		t.Errorf("%v %s", err, out)
	}
}

// A family of which each member begets the next and ends at once is never seen
// alive for long, and ended all the same.
func TestChainIsEnded(t *testing.T) {
	t.Parallel()
	// No shell function: dash ends that chain after 1000 calls. After a failure, the
	// removal of the directory ends this one.
	r := startReady(t, job{Script: "trap '' TERM\necho 'sh chain &' >chain\nsay ready\nsh chain", Renew: true}, nil)
	r.kill(unix.SIGKILL)
	before(t, r.died(), r.lastEnd(), "ended before the end")
}

// Run does not return while something of the command's group or jobs runs; a
// daemon may.
func TestLeftBehind(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"willing":  "sleep 60 &",
		"stubborn": "(trap '' TERM; say ready; while :; do sleep 1; done) &\nuntil test -e ready; do sleep 0.1; done",
		"job":      inJob(":", "exec sleep 60"),
		"orphan":   "(sh -c 'sleep 60 & sleep 60 &' &)\nsleep 0.2",
		"headless": decapitated(t) + " &\nuntil test -e ready; do sleep 0.1; done",
		// The last SIGKILL to the command's group misses this one. Without a terminal, dash makes no groups.
		"headless job": "bash -c 'set -m; " + decapitated(t) + " &'\nuntil test -e ready; do sleep 0.1; done",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, job{Script: script + "\nexit 3", TTL: long})
			o := r.result()
			if o.Code != 3 || o.Reason != ByItself {
				t.Errorf("%+v", o)
			}
			if r.lives() {
				t.Error("something lives on")
			}
		})
	}
	// Each begets the next and ends, while it is looked whether somebody is left.
	for i := range testsize.Less(2, 6) {
		t.Run(fmt.Sprint("chain ", i), func(t *testing.T) {
			t.Parallel()
			r := start(t, job{Script: "beget() { if test $1 = 0; then exec sleep 60; fi; beget $(($1-1)) & }\nbeget 30 &\nexit 3", TTL: long})
			if o := r.result(); o.Code != 3 || o.Reason != ByItself || r.lives() {
				t.Errorf("%+v, lives %t", o, r.lives())
			}
		})
	}
	t.Run("daemon", func(t *testing.T) {
		t.Parallel()
		r := start(t, job{Script: "setsid sh -c 'echo $$ >daemon; until test -e go; do sleep 0.1; done; echo >done' &\nuntil test -s daemon; do sleep 0.1; done", TTL: long})
		if o := r.result(); o.Code != 0 {
			t.Errorf("%+v", o)
		}
		r.tell("go")
		r.hears("done")
	})
}

// A daemon is left alone, and so are its orphans. However many of them end, Run returns.
//
// It is not parallel: the orphans would slow down every look at the process table.
func TestBusyDaemonIsNotWaitedFor(t *testing.T) {
	// The removal of the directory ends the daemon.
	const daemon = "for i in 1 2 3 4; do while test -e alive; do (true &); done & done; echo >ready"
	r := start(t, job{Script: "setsid sh -c '" + daemon + "' >/dev/null 2>&1 &\nuntil test -e ready; do sleep 0.05; done", TTL: long})
	if o := r.result(); o.Code != 0 || o.Reason != ByItself || !r.lives() {
		t.Errorf("%+v, lives %t", o, r.lives())
	}
}

func TestParseStat(t *testing.T) {
	for stat, want := range map[string]process{
		"7 (sh) S 1 2 3 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 55":                      {7, 1, 2, 3, 'S', 1, 55, "sh", 0},
		"7 (a) Z 9 9 9 (b) T 4 5 6 34816 -1 0 0 0 0 0 0 0 0 0 20 0 8 0 9 1 2 77": {7, 4, 5, 6, 'T', 8, 9, "a) Z 9 9 9 (b", 77},
	} {
		if p, ok := parseStat(7, []byte(stat)); !ok || p != want {
			t.Errorf("%s: %+v %t", stat, p, ok)
		}
	}
	// After 248 days, a start time does not fit the int of a 32-bit machine.
	if _, ok := parseStat(7, []byte("7 (sh) S 1 2 3 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 2147483648")); !ok {
		t.Error("a process that started late is overlooked")
	}
	for _, stat := range []string{"", "7 (sh)", "7 (sh) S 1 2 3 0 -1", "7 (sh) S x 2 3 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 55"} {
		if p, ok := parseStat(7, []byte(stat)); ok {
			t.Errorf("%q: %+v", stat, p)
		}
	}
}
