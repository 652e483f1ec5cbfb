package supervise

import (
	"cmp"
	"time"

	"golang.org/x/sys/unix"
)

// Supported says whether Run can work here.
const Supported = true

// Run runs a command until it and what it has started have ended, or ends it
// before the last end that it heard of. It blocks that long.
//
// Errors, all of which mean that the command has not run: ErrUnsupported;
// ErrLate; a *os.PathError with the Op "execute" around the reason why the program
// cannot be executed; what else the system refused.
func Run(spec Spec) (Result, error) {
	if spec.late(spec.End) {
		return Result{}, ErrLate
	}
	s := &supervisor{Spec: spec, end: spec.End, family: family{known: map[int]int{}}}
	defer s.last.close()
	if err := s.start(); err != nil {
		return Result{}, err
	}
	return s.run()
}

// late reports whether a watchdog with this end would end the command at once.
func (s Spec) late(end Instant) bool { return Now() >= s.dueAt(end) }

// dueAt is when the watchdog sends SIGTERM for an end.
func (s Spec) dueAt(end Instant) Instant { return end.Add(-s.Guard - s.Grace) }

// supervisor is the state of Run, which one goroutine has.
type supervisor struct {
	Spec
	jobControl
	phase   phase
	result  Result // as far as it is known; finish adds the rest
	end     Instant
	family  family
	session int // of this process
	alarm   *alarm
	last    lastSignal
	dog     *watchdog
	said    <-chan string // dog's, nil when that is gone
	due     bool          // the watchdog may have sent SIGTERM, or keepTime SIGKILL
	child   *child
	events  <-chan unix.Signal // child's, nil before its start and after its end

	// These are set only if the gate's answer is late, or the child has stopped before it came.
	opened    <-chan error
	stoppedBy unix.Signal

	lingerEnd Instant   // zero until the command has exited and left processes running
	left      []process // those that were seen last; see look
	witnesses witnesses
	arrivals  []arrival
	shutdown  shutdown
	sighups   sighups
	survivors []process // see noteSurvivors

	reason Reason
	killAt Instant     // zero until SIGKILL is planned
	killer *time.Timer // kills the group at killAt; nil if none is set
}

func (s *supervisor) run() (Result, error) {
	defer s.alarm.close()
	defer s.witnesses.dismiss()
	if s.stoppedBy != 0 {
		s.keepTime(func() { s.stopped(s.stoppedBy) })
	}
	s.attend()
	// The watchdog goes first: until the command is reaped, the number of its group
	// belongs to nobody else.
	if s.dismissWatchdog() && s.reason == ByItself {
		// The command has not ended by itself after all, so its daemons must end too.
		s.stop(OutOfTime)
		s.look()
		s.attend()
	}
	return s.finish()
}

// attend handles events until nobody of the family runs any more.
func (s *supervisor) attend() {
	var ticks <-chan time.Time
	if s.tty != nil {
		ticks = time.Tick(terminalPace)
	}
	sweeps := time.Tick(sweepPace)
	for s.phase != over {
		next := s.next()
		if len(s.arrivals) > 0 {
			next = min(next, s.arrivals[0].dueAt)
		}
		if err := s.alarm.set(next); err != nil {
			s.begin(Unwatched)
		}
		lost := s.Lost
		if s.reason != ByItself {
			lost = nil
		}
		select {
		case end := <-s.Ends:
			s.extend(end)
		case <-lost:
			s.begin(LockLost)
		case <-s.Stop:
			s.forceShutdown()
		case sig := <-s.Signals:
			s.takeSignals(sig)
		case sig := <-s.Terms: // last: an older SIGTSTP must not stop the cleanup
			s.takeSignals(append(waiting(s.Signals), sig)...)
		case <-s.Resizes:
			s.pass(unix.SIGWINCH)
		case <-s.Children:
			s.keepTime(s.reapNewOrphans)
		case sig, ok := <-s.events:
			if ok {
				s.keepTime(func() { s.stopped(sig) })
			} else {
				s.noteCommandEnd()
			}
		case word, ok := <-s.said:
			s.heard(word, ok)
		case <-ticks:
			s.keepTime(s.tick)
		case <-sweeps:
			s.sweep()
		case <-s.alarm.c:
		}
		s.handleDueSignals()
		s.look()
	}
}

// next is when there will be something to do.
func (s *supervisor) next() Instant {
	switch {
	case s.phase >= killed:
		return Now().Add(pace)
	case s.phase >= stopping:
		return min(s.killAt, Now().Add(5*pace))
	case s.phase >= exited && s.shutdown.signal != 0: // no signal tells of the end of a grandchild
		return min(s.termAt(s.end), Now().Add(5*pace))
	case s.phase == lingering: // no signal tells of a process that becomes a daemon
		return min(s.termAt(s.end), s.lingerEnd, Now().Add(10*pace))
	}
	return s.termAt(s.end)
}

// finish reaps the command, and takes the terminal back.
func (s *supervisor) finish() (Result, error) {
	var refused error
	if s.opened != nil {
		refused = <-s.opened
	}
	s.stopKiller()
	state, err := s.child.reap()
	bySignal := err == nil && !state.Exited()
	had := s.hadTerminal || s.tty.foreground() == s.child.pid
	s.leaveTerminal(bySignal || s.reason != ByItself)
	r := s.result
	r.State, r.Reason, r.HadTerminal = state, s.reason, had
	r.Reloaded, r.Killed, r.Stopped = s.sighups.wereReloads(), s.describeKilled(), s.shutdown.forced
	return r, cmp.Or(refused, err)
}
