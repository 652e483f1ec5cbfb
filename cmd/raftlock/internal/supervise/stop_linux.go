package supervise

import (
	"slices"

	"golang.org/x/sys/unix"
)

// termAt is when the supervisor sends SIGTERM for an end, if the watchdog has not.
func (s Spec) termAt(end Instant) Instant { return s.killBy(end).Add(-s.Grace) }

// killBy is the supervisor's last time for SIGKILL. The watchdog is half a Guard earlier.
func (s Spec) killBy(end Instant) Instant { return end.Add(-s.Guard / 2) }

// begin ends the command.
func (s *supervisor) begin(reason Reason) {
	if s.reason != ByItself {
		return
	}
	s.noteCutShort()
	s.stop(reason)
	s.enter(terminated)
	if reason == LockLost { // this process may be stopped before its SIGKILL
		_ = s.dog.tellWithin(order{KillAt: s.killAt}, 0) // at worst, the watchdog keeps to the last end
	}
	s.keepTime(func() { s.family.terminate(s.dog.term, s.killAt) })
	s.noteTerminal()
}

// stop notes that the command has been told to end, and until when it may.
func (s *supervisor) stop(reason Reason) {
	if s.reason == ByItself {
		s.reason = reason
	}
	at := min(Now().Add(s.Grace), s.killBy(s.end))
	if s.killAt == 0 || at < s.killAt {
		s.killAt = at
		s.stopKiller()
		s.killer = s.family.signalAt(at, unix.SIGKILL)
	}
	if s.phase < stopping || s.phase == over { // daemons that were spared must end after all
		s.phase, s.survivors = stopping, s.left // there may be no time for another look
	}
}

// stopKiller must be called before the command is reaped, which frees the number of its group.
func (s *supervisor) stopKiller() {
	if s.killer != nil {
		s.killer.Stop()
	}
}

// look does what is due.
func (s *supervisor) look() {
	if s.Adopt {
		s.child.reapTraced()
	}
	s.takeEnd() // attend picks events at random
	if s.phase < stopping && Now() >= s.termAt(s.end) {
		s.begin(OutOfTime)
	}
	// The command may have died of the watchdog's SIGTERM. Then the watchdog must stay until the daemons have ended.
	if s.events == nil && (s.due || Now() >= s.dueAt(s.end)) {
		s.begin(OutOfTime)
	}
	if s.shutdown.insisted && s.phase < terminated {
		s.begin(ByItself)
	}
	if s.phase >= stopping && Now() >= s.killAt {
		s.keepTime(s.family.kill)
		s.enter(killed)
	}
	if s.events != nil {
		if s.phase == stopping || s.phase == terminated {
			s.keepTime(func() { s.left = s.family.left() })
			s.noteSurvivors()
		}
		return
	}
	s.lookAtRest()
}

// lookAtRest follows the command's end: what it leaves behind must end too.
func (s *supervisor) lookAtRest() {
	var gone bool
	check := func() { gone = s.gone() || s.phase >= stopping && staysBlind(s.killAt) }
	if s.keepTime(check); gone && len(s.arrivals) > 0 { // after a request to end, no daemon is spared
		s.takeAllSignals()
		s.keepTime(check)
	}
	if s.phase >= stopping {
		s.noteSurvivors()
	}
	switch {
	case gone:
		s.enter(over)
	case s.phase >= terminated || s.reason != ByItself:
	case s.shutsDown():
		s.awaitRest()
	default:
		s.linger()
	}
}

// gone reports whether nobody of the family runs any more. Who was born while the
// table was read may be missing in it. But then a parent has ended since, and
// waits for its end to be noted, here, as there is nobody else to do it.
func (s *supervisor) gone() bool {
	counts := func(p process) bool { return !s.spares(p) }
	// Two looks at most: a family that keeps forking must not put off its signals.
	for range 2 {
		if s.left = s.family.left(); slices.ContainsFunc(s.left, counts) || hidesProcesses() && s.child.groupRuns() {
			return false
		}
		if s.reapOrphans() == 0 {
			// /proc may still hide a process of the group (hidepid).
			_ = unix.Kill(-s.family.group, unix.SIGKILL)
			return true
		}
	}
	return false
}

// spares reports whether a member may outlive the lock. Only a daemon may, which has a session of its own, and
// only after a command that has ended undisturbed. Otherwise it may be work that its parent was waiting for.
func (s *supervisor) spares(p process) bool {
	isDaemon := p.group != s.family.group && p.session != s.session
	undisturbed := s.phase < stopping && !s.shutdown.wasAsked() && s.events == nil && s.child.killedBy == 0
	return isDaemon && undisturbed
}
