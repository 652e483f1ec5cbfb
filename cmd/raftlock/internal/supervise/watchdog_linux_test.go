package supervise

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A command may use up a limit on tasks, such as TasksMax of systemd. A Go program that
// needs another thread then crashes. The test counts threads, as root has no such limit.
func TestArmedWatchdogNeedsNoNewThread(t *testing.T) {
	t.Setenv("GOMAXPROCS", "32") // a large machine
	command := exec.Command("sleep", "600")
	command.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = command.Process.Kill(), command.Wait() }()
	dog, err := startWatchdog(os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	defer dog.dismiss()
	threadsAfter := func(word string, orders ...order) int {
		for _, o := range orders {
			if err := dog.tell(o); err != nil {
				t.Fatal(err)
			}
		}
		if said := nextStep(dog); said != word {
			t.Fatalf("the watchdog says %q, want %q", said, word)
		}
		table, err := processes()
		if err != nil {
			t.Fatal(err)
		}
		return table[dog.cmd.Process.Pid].threads
	}
	end := Now().Add(time.Hour)
	armed := threadsAfter(saidArmed, order{Name: "a", Group: command.Process.Pid, End: end})
	renewals := slices.Repeat([]order{{End: end}}, 50) // their garbage starts the collector
	if ending := threadsAfter(saidEnding, append(renewals, order{End: Now()})...); ending > armed {
		t.Errorf("the watchdog was armed with %d threads, and now has %d", armed, ending)
	}
}

// GODEBUG is meant for the command. It can make Go's runtime write to the log, and all
// goroutines then wait for a reader who has stopped reading.
func TestWatchdogIgnoresGODEBUG(t *testing.T) {
	t.Setenv("GODEBUG", "gctrace=1")
	command := exec.Command("sleep", "600")
	command.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = command.Process.Kill(), command.Wait() }()
	unread, log := fullPipe(t)
	dog, err := startWatchdog(log)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = unread.Close(), dog.dismiss() }()
	first := order{Name: "a", Group: command.Process.Pid, End: Now().Add(time.Hour)}
	for _, o := range append(slices.Repeat([]order{first}, 50), order{End: Now()}) { // their garbage starts the collector
		if err := dog.tell(o); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the watchdog ends the command", func() bool {
		select {
		case word := <-dog.said:
			return word == saidEnding
		default:
			return false
		}
	})
}

// nextStep is the next word with which a watchdog says what it has done.
func nextStep(dog *watchdog) string {
	if said := <-dog.said; said != saidDue {
		return said
	}
	return <-dog.said
}

// armedWatchdog starts a watchdog that has an hour left for a command.
func armedWatchdog(t *testing.T) *watchdog {
	t.Helper()
	command := exec.Command("sleep", "600")
	command.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = command.Process.Kill(), command.Wait() })
	dog, err := startWatchdog(os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dog.dismiss() })
	if err := dog.tell(order{Name: "a", Group: command.Process.Pid, End: Now().Add(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	if said := <-dog.said; said != saidArmed {
		t.Fatalf("the watchdog says %q, want %q", said, saidArmed)
	}
	return dog
}

// Each lock of a set brings new ends. A watchdog that reads the table for each of them
// falls behind, and ends the command although all locks were renewed.
func TestWatchdogCatchesUpWithNewEnds(t *testing.T) {
	const ends = 500
	dog := armedWatchdog(t)
	lines := strings.Repeat(fmt.Sprintf(`{"End":%d}`+"\n", Now().Add(time.Hour)), ends) + `{"End":1}` + "\n"
	if err := dog.orders.SetWriteDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	if _, err := dog.orders.WriteString(lines); err != nil {
		t.Fatal(err)
	}
	if said := nextStep(dog); said != saidEnding {
		t.Fatalf("the watchdog says %q, want %q", said, saidEnding)
	}
	counts, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", dog.cmd.Process.Pid))
	_, rest, _ := strings.Cut(string(counts), "syscr:")
	var reads int
	if _, err := fmt.Sscan(rest, &reads); err != nil {
		t.Skip("this kernel does not count reads")
	}
	table, err := processes()
	if err != nil {
		t.Fatal(err)
	}
	if tables := reads / (2 * len(table)); tables > ends/5 { // two reads for each process
		t.Errorf("the watchdog has read the table about %d times for %d ends that came together", tables, ends)
	}
}

// GOGC and GOMEMLIMIT are meant for the command. Without a collector, the watchdog would
// grow with each renewal.
func TestWatchdogKeepsItsCollector(t *testing.T) {
	t.Setenv("GOGC", "off")
	t.Setenv("GOMEMLIMIT", "64GiB")
	env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", armedWatchdog(t).cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	for entry := range strings.SplitSeq(string(env), "\x00") {
		if entry == "GOGC=off" || entry == "GOMEMLIMIT=64GiB" {
			t.Errorf("the watchdog has %s", entry)
		}
	}
}

// The watchdog is paused over an end, and a new end waits in its pipe. When it wakes up, it
// may notice the time first. It must not end a command whose lock was renewed.
func TestPausedWatchdogReadsNewEndsFirst(t *testing.T) {
	dog := armedWatchdog(t)
	pid := dog.cmd.Process.Pid
	for range 10 {
		end := Now().Add(200 * time.Millisecond)
		if err := dog.tell(order{End: end}); err != nil {
			t.Fatal(err)
		}
		<-time.After(50 * time.Millisecond) // it sets its timer
		if err := errors.Join(unix.Kill(pid, unix.SIGSTOP), dog.tell(order{End: Now().Add(time.Hour)})); err != nil {
			t.Fatal(err)
		}
		late := Now() >= end
		<-time.After(end.Sub(Now()))
		_ = unix.Kill(pid, unix.SIGCONT) // the SIGSTOP has found it
		<-time.After(pace)
		if late {
			t.Skip("this machine is too busy to renew in time")
		}
	}
	if said := dog.dismiss(); len(said) > 0 {
		t.Errorf("the watchdog says %q", said)
	}
}

// byHand makes a supervisor of a group that sleeps. The test plays its watchdog.
func byHand(t *testing.T, orders *os.File, said chan string) *supervisor {
	t.Helper()
	command := exec.Command("sleep", "600")
	command.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = command.Process.Kill(), command.Wait() })
	return &supervisor{
		family: family{group: command.Process.Pid, known: map[int]int{}},
		dog:    &watchdog{orders: orders, said: said}, said: said,
	}
}

// A watchdog was stopped until its pipe was full. Only the supervisor can end the command
// then, so it must not wait for room beyond the end.
func TestFullPipeDoesNotPutOffTheEnd(t *testing.T) {
	t.Parallel()
	_, orders := fullPipe(t)
	s := byHand(t, orders, make(chan string))
	s.events = make(chan unix.Signal)
	s.extend(Now().Add(20 * time.Millisecond))
	s.look()
	if s.reason != OutOfTime {
		t.Errorf("it has waited %v beyond the end, and gives the reason %d", Now().Sub(s.end), s.reason)
	}
}

// A supervisor is paused between setting the limit of an order and writing it. The pipe has
// room, so the watchdog must get the order. A failure would end the command.
func TestPauseBeforeAnOrderIsNoFailure(t *testing.T) {
	t.Parallel()
	unread, orders, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unread.Close() }()
	dog := &watchdog{orders: orders}
	err = errors.Join(dog.tellWithin(order{End: 7}, -time.Second), orders.Close())
	if got, _ := io.ReadAll(unread); err != nil || string(got) != `{"End":7}`+"\n" {
		t.Errorf("the watchdog gets %q: %v", got, err)
	}
}

// A watchdog is stopped right after its SIGTERM, and says nothing more. The command ends of
// that signal, perhaps with 0. It has not ended by itself.
//
// It is not parallel: nothing else may be started while this process starts a gate.
func TestWatchdogThatStopsAfterItsSignal(t *testing.T) {
	for _, heard := range []string{"before the command ends", "at the dismissal"} {
		spec := Spec{
			Path: "/bin/sh", Args: []string{"sh", "-c", "kill -STOP $$; exec sleep 600"}, Env: os.Environ(),
			Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr, Name: "jobs",
		}
		s := &supervisor{Spec: spec, end: Now().Add(long), family: family{known: map[int]int{}}}
		if err := s.start(); err != nil {
			t.Fatal(err)
		}
		if s.stoppedBy == 0 {
			<-s.events
		}
		s.dog.dismiss() // the test plays its part
		out := &untilSignal{pid: s.child.pid, said: make(chan string, 4)}
		w := &watcher{out: out, log: io.Discard, order: order{Group: s.child.pid, Grace: long, End: s.end}, known: map[int]int{}}
		w.begin("the time is over")
		<-w.told
		for len(out.said) > 0 && heard == "before the command ends" {
			s.heard(<-out.said, true)
		}
		close(out.said)
		for range s.events { // until the command has ended
		}
		s.dog.said, s.said, s.events, s.stoppedBy = out.said, out.said, nil, 0
		s.look()
		if result, err := s.run(); err != nil || result.Reason != OutOfTime {
			t.Errorf("the watchdog is heard %s: %+v, %v", heard, result, err)
		}
	}
}

// untilSignal passes on a watchdog's words until a stopped process is continued.
type untilSignal struct {
	pid  int
	said chan string
}

func (u *untilSignal) Write(line []byte) (int, error) {
	table, err := processes()
	if table[u.pid].state == 'T' {
		u.said <- strings.TrimSpace(string(line))
	}
	return len(line), err
}

// SIGKILL becomes due while a look reads the table. The next look must follow at once: a
// pause would use up much of a short Guard. Only after the signal is there one.
func TestSIGKILLThatBecomesDueDuringALookIsNotPutOff(t *testing.T) {
	t.Parallel()
	s := byHand(t, nil, nil)
	s.events, s.phase = make(chan unix.Signal), stopping
	dog := &watcher{ending: true, out: io.Discard}
	dog.take(order{Group: s.family.group, End: Now()})
	for name, c := range map[string]struct {
		killAt *Instant
		next   func() Instant
		look   func()
	}{
		"supervisor": {&s.killAt, s.next, s.look},
		"watchdog":   {&dog.killAt, dog.next, dog.look},
	} {
		*c.killAt = Now()
		if late := c.next().Sub(*c.killAt); late > 0 {
			t.Errorf("the %s sends SIGKILL %v late", name, late)
		}
		c.look()
		dog.over = false // as if a process took its time to die
		if c.next() <= *c.killAt {
			t.Errorf("the %s makes no pause after SIGKILL", name)
		}
	}
}

// An event may cost a slow read of the table. A new end that has come meanwhile must be taken
// first, or the command is ended although its lock was renewed.
func TestNewEndDoesNotWaitForOtherEvents(t *testing.T) {
	t.Parallel()
	s, ends, later := byHand(t, nil, nil), make(chan Instant, 1), Now().Add(long)
	s.events, s.Ends, s.end = make(chan unix.Signal), ends, Now()
	ends <- later
	s.look()
	s.stopKiller()
	if s.reason != ByItself || s.end != later {
		t.Errorf("it has not taken the new end, and gives the reason %d", s.reason)
	}
}

// The watchdog reads the table after a new end. The next end may come during that read.
func TestWatchdogTakesWaitingEndsBeforeItEndsTheCommand(t *testing.T) {
	t.Parallel()
	in, orders, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), orders.Close() }()
	dog := &watcher{out: io.Discard, log: io.Discard, orders: newInbox(in)}
	dog.take(order{Group: byHand(t, nil, nil).family.group, End: Now()})
	if err := (&watchdog{orders: orders}).tell(order{End: Now().Add(long)}); err != nil {
		t.Fatal(err)
	}
	if dog.look(); dog.ending {
		t.Error("it ends the command, although a new end waits")
	}
}

// A busy machine needs more time for the start than the first end gives. The lock is renewed meanwhile.
func TestSlowStartTakesNewEnds(t *testing.T) {
	ends := make(chan Instant, 1)
	ends <- Now().Add(long)
	s := &supervisor{end: Now(), family: family{known: map[int]int{}}, Spec: Spec{
		Path: "/bin/true", Args: []string{"true"}, Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr, Ends: ends,
	}}
	defer s.last.close()
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	if result, err := s.run(); err != nil || result.Reason != ByItself || !result.State.Success() {
		t.Errorf("%+v, %v", result, err)
	}
}

// startingByHand makes a supervisor that has not armed its watchdog yet. The test plays the watchdog.
func startingByHand(t *testing.T, said chan string) *supervisor {
	t.Helper()
	unread, orders, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = unread.Close(), orders.Close() })
	s := byHand(t, orders, said)
	s.said, s.child = nil, &child{gate: &gate{}} // no gate is waited for
	return s
}

// The first end passes while the watchdog starts. The lock is renewed meanwhile.
func TestSlowWatchdogIsWaitedFor(t *testing.T) {
	t.Parallel()
	said, ends := make(chan string, 1), make(chan Instant, 1)
	s := startingByHand(t, said)
	s.end, s.Ends = Now(), ends
	defer time.AfterFunc(10*pace, func() { ends <- Now().Add(long); said <- saidArmed }).Stop()
	if err := s.arm(); err != nil {
		t.Error(err)
	}
}

// The supervisor hears no signal while it waits, and its lock is renewed.
func TestWatchdogThatHangsAtItsStartIsAFailure(t *testing.T) {
	t.Parallel()
	s := startingByHand(t, make(chan string))
	s.end = Now().Add(30 * time.Second)
	if err := s.arm(); err == nil || errors.Is(err, ErrLate) {
		t.Errorf("got %v, want a failure of the watchdog", err)
	}
}

// The command has died of the watchdog's SIGTERM, and a daemon has not. The watchdog must stay:
// the supervisor may be stopped or killed before SIGKILL is due.
func TestWatchdogStaysForTheDaemonsOfACommandThatItHasEnded(t *testing.T) {
	t.Parallel()
	for name, late := range map[string]func(*supervisor){
		"the watchdog is not heard yet": func(*supervisor) {},
		"a new end has come too late":   func(s *supervisor) { s.heard(saidDue, true); s.end = s.end.Add(long) },
	} {
		daemon := exec.Command("sleep", "600")
		daemon.SysProcAttr = &unix.SysProcAttr{Setsid: true}
		if err := daemon.Start(); err != nil {
			t.Fatal(err)
		}
		defer func() { _, _ = daemon.Process.Kill(), daemon.Wait() }()
		member, _, err := readProcess(os.ReadFile, daemon.Process.Pid)
		if err != nil {
			t.Fatal(err)
		}
		s := byHand(t, nil, nil)
		if s.dog.term, err = newTermOnce(); err != nil {
			t.Fatal(err)
		}
		defer s.dog.term.close()
		s.Grace, s.Guard, s.end = long, long, Now().Add(2*long)
		s.dog.term.do(0, func() { _ = unix.Kill(s.family.group, unix.SIGTERM) })
		eventually(t, "the command has ended", func() bool { return len(s.family.left()) == 0 })
		s.family.known[member.pid] = member.started
		late(s)
		s.look()
		s.stopKiller()
		if s.phase == over {
			t.Errorf("%s: the watchdog is dismissed while the daemon runs", name)
		}
	}
}

// A watchdog that is stopped does nothing; then the supervisor does it.
func TestStoppedWatchdog(t *testing.T) {
	t.Parallel()
	r := startReady(t, job{Script: "trap '' TERM\n" + forever}, nil)
	dog := r.watchdog()
	if err := unix.Kill(dog, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	at := r.died()
	if o := r.result(); o.Reason != OutOfTime {
		t.Errorf("%+v", o)
	}
	before(t, at, r.end, "ended before the end")
	if p := r.child(dog); p.pid != 0 && !p.ended() {
		t.Errorf("the watchdog is left behind: %+v", p)
	}
}

// What ends a process, or stops it, passes a watchdog by.
func TestWatchdogIsDeaf(t *testing.T) {
	t.Parallel()
	r := start(t, job{Script: "say ready\nuntil test -e go; do sleep 0.1; done\n", TTL: long})
	r.hears("ready")
	for _, sig := range deaf() {
		if err := unix.Kill(r.watchdog(), sig.(unix.Signal)); err != nil {
			t.Fatal(err)
		}
	}
	r.tell("go")
	if o := r.result(); o.Reason != ByItself || o.Code != 0 {
		t.Errorf("%+v", o)
	}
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
	if left := dog.family().left(); len(left) > 0 {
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
	eventually(t, "the command has ended", func() bool { return len(dog.family().left()) == 0 })
	dog.begin("the test says so")
	if err := rest.Wait(); err == nil || err.Error() != "signal: terminated" {
		t.Errorf("it has ended with %v; the watchdog said %q", err, dog.out)
	}
}
