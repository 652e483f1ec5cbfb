package supervise

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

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
	s.family.left(true) // notes the daemon, as this process adopts no orphans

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
		s.family.kill(true)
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

// A process that is born while the table is read may be missing in it. The watchdog
// must end it before it stops watching.
func TestWatchdogEndsWhomTheTableLacks(t *testing.T) {
	t.Parallel()
	r := start(t, job{Script: "trap '' TERM\necho $$ >pid.tmp && mv pid.tmp ready\nexec sleep 45", TTL: long})
	r.hears("ready")
	pid := r.pidIn("ready")
	eventually(t, "the command is alone in its group", func() bool {
		name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		return string(name) == "sleep\n"
	})
	// An adopter is never listed as a member. That hides the command from every look.
	dog := &watcher{out: &lockedBuffer{}, log: &lockedBuffer{}}
	dog.take(order{Group: pid, Adopter: pid, Grace: long / 2, End: Now().Add(long)})
	if left := dog.family().left(true); len(left) > 0 {
		t.Fatalf("the watchdog sees %v", left)
	}
	dog.begin("the test says so")
	<-dog.told
	if hidesProcesses() { // on such a machine, it waits until SIGKILL is due
		dog.killAt = Now()
	}
	dog.look()
	if !dog.over {
		t.Error("the watchdog goes on, although it sees nobody")
	}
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
	if got := f.targets(table, true); !slices.Equal(got, want) {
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
	if !slices.ContainsFunc(dog.family().left(true), func(p process) bool { return p.pid == orphan.pid }) {
		t.Error("the watchdog does not see the worker")
	}
	r.kill(unix.SIGSTOP) // or the supervisor would end the worker
	dog.family().kill(true)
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
		if got := f.targets(table, true); !slices.Equal(got, []int{-f.group}) {
			t.Errorf("%s: targets %v", name, got)
		}
	}
}

// Once a group is empty, the system may give its number to strangers at any time.
func TestWatchdogForgetsEmptyGroups(t *testing.T) {
	t.Parallel()
	const script = "echo $$ >command\nbash -c 'set -m; sleep 45 & echo $! >job; echo >ready; wait'"
	r := start(t, job{Script: script, TTL: long})
	r.hears("ready")
	command, job := r.child(r.pidIn("command")), r.pidIn("job")
	dog := &watcher{out: &lockedBuffer{}}
	dog.take(order{Group: command.pid, End: Now().Add(long)})
	dog.take(order{End: Now().Add(long)})
	dog.finishRead()
	if dog.next().Sub(Now()) > time.Minute {
		t.Error("the watchdog does not look at the job's group before the next renewal")
	}
	r.kill(unix.SIGTERM)
	r.result()
	eventually(t, "both groups are empty", func() bool { return unix.Kill(-command.pid, 0) != nil && unix.Kill(-job, 0) != nil })
	dog.look()

	const other = 1 << 29 // above every real pid
	for name, p := range map[string]process{
		"the command's pid":   {pid: command.pid, group: other},
		"the command's group": {pid: other, group: command.pid},
		"the job's group":     {pid: other, group: job, session: command.session},
	} {
		f := dog.family()
		f.known, f.jobs = maps.Clone(f.known), maps.Clone(f.jobs)
		p.started = command.started + 1
		if got := f.living(map[int]process{p.pid: p}); len(got) > 0 {
			t.Errorf("a stranger with %s counts as a member", name)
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

// The command has ended, and the table lacks a process of its group. That gets SIGTERM first, too.
func TestWatchdogAsksWhomTheTableLacks(t *testing.T) {
	t.Parallel()
	command, rest := exec.Command("true"), exec.Command("sleep", "45")
	command.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = command.Wait() }()
	group := command.Process.Pid
	rest.SysProcAttr = &unix.SysProcAttr{Setpgid: true, Pgid: group}
	if err := rest.Start(); err != nil {
		t.Fatal(err)
	}
	// An adopter is never listed as a member.
	dog := &watcher{out: &lockedBuffer{}, log: &lockedBuffer{}}
	dog.take(order{Group: group, Adopter: rest.Process.Pid, Grace: long / 2, End: Now().Add(long)})
	eventually(t, "the command has ended", func() bool { return len(dog.family().left(true)) == 0 })
	dog.begin("the test says so")
	if err := rest.Wait(); err == nil || err.Error() != "signal: terminated" {
		t.Errorf("it has ended with %v; the watchdog said %q", err, dog.out)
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
