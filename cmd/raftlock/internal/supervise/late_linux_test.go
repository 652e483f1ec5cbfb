package supervise

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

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

// A supervisor was stopped over the end, before it gave its first order. The watchdog then
// says that it is armed, and that may be heard before the loss.
func TestGateStaysShutAfterTheEnd(t *testing.T) {
	t.Parallel()
	unread, orders, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = unread.Close(), orders.Close() }()
	said := make(chan string, 1)
	said <- saidArmed
	s := byHand(t, orders, said)
	_, g, far, err := newGate("/bin/true", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	_ = far.Close()
	s.child, s.end = &child{gate: g}, Now()
	if err := s.release(); !errors.Is(err, ErrLate) {
		t.Errorf("the gate was opened after the end: got %v, want %v", err, ErrLate)
	}
}

// A stopped gate does not notice that its socket is closed. A supervisor that waited for it
// would hear no signal, and its lock would be renewed for ever.
func TestFailedStartEndsAStoppedGate(t *testing.T) {
	c, err := startChild(Spec{Path: "/bin/true", Args: []string{"true"}, Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.cmd.Process.Kill() }()
	s := &supervisor{child: c}
	if s.dog, err = startWatchdog(os.Stderr); err != nil {
		t.Fatal(err)
	}
	if s.alarm, err = newAlarm(); err != nil {
		t.Fatal(err)
	}
	if err := unix.Kill(c.pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	<-c.events
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		s.abandon()
	}()
	select {
	case <-returned:
	case <-time.After(patience):
		t.Error("it waits for the gate")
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

// Many commands give up their cleanup at a second SIGTERM. On a busy machine, supervisor and
// watchdog may hear each other late. Here they hear nothing. The second one has a group of
// its own, so that its first signal shows.
func TestCommandGetsOneSIGTERMAtTheEnd(t *testing.T) {
	t.Parallel()
	ends := func(reason Reason) func(*supervisor) {
		return func(s *supervisor) { s.begin(reason); s.stopKiller() }
	}
	watchdog := func(s *supervisor) {
		dog := &watcher{term: s.dog.term, out: io.Discard, log: io.Discard}
		dog.take(order{Group: s.family.group, Grace: s.Grace, End: s.end})
		dog.begin("the time is over")
		<-dog.told
	}
	dies := func(s *supervisor) { _, _ = s.dog.term.file.Read(make([]byte, 8)) }
	for name, c := range map[string]struct {
		first, second func(*supervisor)
		want          unix.Signal
	}{
		"the hold expires after the watchdog's signal": {watchdog, ends(LockLost), unix.SIGKILL},
		"the command ends of the watchdog's signal":    {watchdog, ends(ByItself), unix.SIGKILL},
		"the watchdog becomes due after a loss":        {ends(LockLost), watchdog, unix.SIGKILL},
		"the watchdog becomes due during the cleanup":  {ends(ByItself), watchdog, unix.SIGKILL},
		"the watchdog dies just before its signal":     {dies, ends(Unwatched), unix.SIGTERM},
	} {
		term, err := newTermOnce()
		if err != nil {
			t.Fatal(err)
		}
		defer term.close()
		var s *supervisor
		for _, act := range []func(*supervisor){c.first, c.second} {
			s = byHand(t, nil, nil)
			s.dog.term, s.Grace, s.end = term, long, Now().Add(long)
			act(s)
		}
		_ = unix.Kill(s.family.group, unix.SIGKILL) // the first signal decides the status
		var status unix.WaitStatus
		if _, err := unix.Wait4(s.family.group, &status, 0, nil); err != nil || status.Signal() != c.want {
			t.Errorf("%s: the command has ended of %v, want %v (%v)", name, status.Signal(), c.want, err)
		}
	}
}

// SIGKILL becomes due while a look reads the table. The next look must follow at once: a
// pause would use up much of a short Guard. Only after the signal is there one.
func TestSIGKILLThatBecomesDueDuringALookIsNotPutOff(t *testing.T) {
	t.Parallel()
	s := byHand(t, nil, nil)
	s.events, s.stopping = make(chan unix.Signal), true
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

// On a busy machine, the gate may start later than the watchdog. It must get no signal,
// and not the terminal, until it is ready.
func TestSlowGateIsWaitedFor(t *testing.T) {
	t.Parallel()
	said, ends, armed := make(chan string), make(chan Instant), make(chan error)
	s := startingByHand(t, said)
	s.end, s.Ends, s.child.gate.ready = Now().Add(long), ends, make(chan struct{})
	go func() { armed <- s.arm() }()
	said <- saidArmed
	select {
	case err := <-armed:
		t.Fatalf("it goes on before the gate is ready: %v", err)
	case ends <- Now():
	}
	close(s.child.gate.ready)
	if err := <-armed; err != nil {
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
		s.dog.term.do(0, termSent, func(uint64) { _ = unix.Kill(s.family.group, unix.SIGTERM) })
		eventually(t, "the command has ended", func() bool { return len(s.family.left(true)) == 0 })
		s.family.known[member.pid] = member.started
		late(s)
		s.look()
		s.stopKiller()
		if s.over {
			t.Errorf("%s: the watchdog is dismissed while the daemon runs", name)
		}
	}
}
