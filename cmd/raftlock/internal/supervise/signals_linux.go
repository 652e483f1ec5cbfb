package supervise

import (
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// takeSignals handles some signals, and those that wait behind them. It reports whether one
// has continued the command. Like the kernel, it drops a SIGTSTP that waits before such a
// signal: the short stop could be heard late, and then stop the job again.
func (s *supervisor) takeSignals(signals ...os.Signal) (continued bool) {
	signals = slices.Concat(signals, waiting(s.Signals), waiting(s.Terms))
	for i, sig := range signals {
		if sig != unix.SIGTSTP || !slices.ContainsFunc(signals[i:], continues) {
			s.signal(sig)
		}
	}
	return slices.ContainsFunc(signals, continues)
}

// takeAllSignals is takeSignals, also for the signals that are still on their way.
func (s *supervisor) takeAllSignals() (continued bool) {
	if s.FlushSignals != nil {
		s.FlushSignals()
	}
	return s.takeSignals()
}

// waiting takes the signals that a channel has now.
func waiting(from <-chan os.Signal) (signals []os.Signal) {
	for range len(from) {
		signals = append(signals, <-from)
	}
	return signals
}

// continues reports whether a signal to the supervisor continues a stopped command.
func continues(sig os.Signal) bool {
	return sig == unix.SIGCONT || sig == unix.SIGTERM || sig == unix.SIGHUP
}

// signal does what a signal to the supervisor is for: most are for the command.
func (s *supervisor) signal(sig os.Signal) {
	number, ok := sig.(unix.Signal)
	if s.repeatsTimeout(number) {
		return
	}
	if asksToEnd(number) {
		s.askToEnd(number)
	}
	restIsAwaited := s.phase == lingering || s.phase == awaiting
	switch {
	case !ok:
	case number == unix.SIGTSTP && restIsAwaited: // no event would tell of the stop, so nobody would continue them
	case number == unix.SIGTERM && (s.phase == exited || s.phase == lingering): // a later look sends it
	case number == unix.SIGTSTP:
		s.asked = true
		s.pass(number)
	case number == unix.SIGCONT:
		s.asked = false
		s.resume()
	case number == unix.SIGTERM || number == unix.SIGHUP:
		s.forward(number)
		s.pass(unix.SIGCONT) // a stopped command would keep the lock for ever
	default:
		s.result.Interrupted = s.result.Interrupted || number == unix.SIGINT && s.events == nil
		s.forward(number)
	}
}

// forward sends a signal to the command alone, as kill would without a supervisor. The whole group gets
// those of a terminal or of timeout, and those that come after the command's end.
func (s *supervisor) forward(sig unix.Signal) {
	isHangUp := sig == unix.SIGHUP && s.hungUp()
	ofTerminal := isKey(sig) || sig == unix.SIGWINCH || isHangUp
	if ofTerminal || s.commandEnded() || s.timesOut(sig) {
		s.pass(sig)
	} else {
		_ = unix.Kill(s.child.pid, sig) // it is not reaped, so it is there
	}
}

// pass sends a signal to the command's group, and to the command if it has left that.
func (s *supervisor) pass(sig unix.Signal) {
	_ = unix.Kill(-s.family.group, sig) // ESRCH: it is empty
	if group, err := unix.Getpgid(s.child.pid); err == nil && group != s.family.group {
		_ = unix.Kill(s.child.pid, sig)
	}
}
