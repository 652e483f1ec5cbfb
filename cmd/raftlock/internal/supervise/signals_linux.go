package supervise

import (
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// arrival is a signal that the supervisor has got, and has not handled yet.
type arrival struct {
	signal unix.Signal
	at     Instant
	dueAt  Instant // when its sender has had the time to signal the others
}

// takeSignals queues some signals, and those that wait behind them. They keep their order.
func (s *supervisor) takeSignals(signals ...os.Signal) {
	for _, sig := range slices.Concat(signals, waiting(s.Signals), waiting(s.Terms)) {
		if number, ok := sig.(unix.Signal); ok {
			s.arrivals = append(s.arrivals, arrival{number, Now(), Now().Add(s.delayOf(number))})
		}
	}
}

// delayOf is how long a signal waits. timeout and systemd signal the supervisor first, and then the others.
func (s *supervisor) delayOf(sig unix.Signal) time.Duration {
	isTyped := isKey(sig) && s.tty != nil && s.tty.foreground() == s.tty.own && s.witnesses.reachOf(sig) == toGroup
	if s.phase == starting || !witnessed(sig) || isTyped {
		return 0
	}
	return echoTime
}

// takeAllSignals handles all signals, also those that are still on their way. It may take echoTime.
// It reports whether one has continued the command.
func (s *supervisor) takeAllSignals() (continued bool) {
	if s.FlushSignals != nil {
		s.FlushSignals()
	}
	s.takeSignals()
	continued = slices.ContainsFunc(s.arrivals, s.continues)
	for len(s.arrivals) > 0 {
		<-time.After(s.arrivals[0].dueAt.Sub(Now()))
		s.handleDueSignals()
	}
	return continued
}

// waiting takes the signals that a channel has now.
func waiting(from <-chan os.Signal) (signals []os.Signal) {
	for range len(from) {
		signals = append(signals, <-from)
	}
	return signals
}

// continues reports whether a signal to the supervisor continues a stopped command.
func (s *supervisor) continues(a arrival) bool {
	return a.signal == unix.SIGCONT || (a.signal == unix.SIGTERM || a.signal == unix.SIGHUP) && !s.keeps(a.signal)
}

// keeps reports whether a signal is for the caller of Run, and not for the command. See Spec.Stop.
func (s *supervisor) keeps(sig unix.Signal) bool { return s.Stop != nil && asksToEnd(sig) }

// handleDueSignals handles the signals that have waited long enough. Like the kernel, it drops a SIGTSTP
// before one that continues: the short stop could be heard late, and then stop the job again.
func (s *supervisor) handleDueSignals() {
	for len(s.arrivals) > 0 && Now() >= s.arrivals[0].dueAt {
		a := s.arrivals[0]
		s.arrivals = s.arrivals[1:]
		switch {
		case a.signal == unix.SIGTSTP && slices.ContainsFunc(s.arrivals, s.continues):
		case !witnessed(a.signal):
			s.controlJob(a.signal)
		default:
			s.handle(a)
		}
	}
}

// controlJob handles a signal that always goes to the command's group.
func (s *supervisor) controlJob(sig unix.Signal) {
	switch {
	case sig == unix.SIGCONT:
		s.asked = false
		s.resume()
	case sig != unix.SIGTSTP:
		s.pass(sig)
	case s.phase != lingering && s.phase != awaiting: // there, no event would tell of the stop, so nobody would end it
		s.asked = true
		s.pass(sig)
	}
}

// handle finds out whom a signal was for.
func (s *supervisor) handle(a arrival) {
	r, isCopy := s.claim(a.signal, a.at)
	switch {
	case isCopy:
		return
	case s.phase == starting: // the gate may be younger than the signal
		r = alone
	case a.signal == unix.SIGHUP && s.hungUp(): // the kernel may tell only the leader of the session
		r = max(r, toGroup)
	}
	if s.keeps(a.signal) && r != toAll {
		s.shutdown.kept = max(s.shutdown.kept, r)
		return
	}
	s.signal(a.signal, r, a.at)
}

// signal gives a signal to those who would have got it without a supervisor, and have not.
// After the command's end, its group stands for it.
func (s *supervisor) signal(sig unix.Signal, r reach, at Instant) {
	missed := s.events == nil || s.phase == exited && r == toGroup // the command has ended while the signal waited
	s.result.Interrupted = s.result.Interrupted || sig == unix.SIGINT && missed
	if asksToEnd(sig) {
		s.askToEnd(sig)
		s.noteReach(sig, r, at)
	}
	switch {
	case r == toAll:
	case r == alone && sig == unix.SIGTERM && (s.phase == exited || s.phase == lingering): // a later look sends it
		return
	case r == toGroup || s.commandEnded():
		s.pass(sig)
	default:
		_ = unix.Kill(s.child.pid, sig) // it is not reaped, so it is there
	}
	if sig == unix.SIGTERM || sig == unix.SIGHUP {
		s.pass(unix.SIGCONT) // a stopped command would keep the lock for ever
	}
}

// pass sends a signal to the command's group, and to the command if it has left that.
func (s *supervisor) pass(sig unix.Signal) {
	_ = unix.Kill(-s.family.group, sig) // ESRCH: it is empty
	if group, err := unix.Getpgid(s.child.pid); err == nil && group != s.family.group {
		_ = unix.Kill(s.child.pid, sig)
	}
}
