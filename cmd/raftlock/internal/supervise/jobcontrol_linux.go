package supervise

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// jobControl is what the supervisor knows of the terminal, and of the command's stops. It holds in any phase.
type jobControl struct {
	tty    *terminal
	handed bool // the command is to have the terminal when we have it
	queued bool // the command is stopped because it wants the terminal, and we cannot stop with it
	asked  bool // we have got a SIGTSTP, and no SIGCONT since
	undone bool // we have continued the command because we could not stop with it
	looks  int  // for how many more ticks a SIGSTOP may be the late answer to a stop that we have ended

	hadTerminal          bool // the command had it when a signal ended it, and we have taken it back
	ticksWithoutTerminal int  // since it has hung up
}

// stopped takes note that the command was stopped, by ^Z say. The shell that
// started us sees only us, so we stop too; when it continues us, SIGCONT comes.
func (s *supervisor) stopped(by unix.Signal) {
	foreground := s.tty.foreground()
	by = s.cause(by, foreground)
	forTerminal := by == unix.SIGTTIN || by == unix.SIGTTOU
	if foreground == 0 {
		s.queued = forTerminal && s.phase < stopping // the terminal is gone, and it learns that when it asks again
		return
	}
	mine := foreground == s.tty.own || foreground == s.child.pid
	if s.phase >= stopping {
		s.serveCleanup(mine && forTerminal)
		return
	}
	if mine && s.goesOn(by, forTerminal) {
		return
	}
	if !mine && s.pausedAlone(by) && !s.tty.startedByShell() {
		return // no shell would see us stop, and whoever continues the command would not continue us
	}
	table, err := processes()
	if s.continued(table) {
		return // the SIGCONT has come already, and nobody would send another
	}
	s.handed = s.handed || foreground == s.child.pid // it may have taken the terminal without asking
	if foreground == s.child.pid && s.tty.give(s.tty.own) != nil {
		return
	}
	unnoticed := !forTerminal && Ignores(os.Getpid(), unix.SIGTSTP) // as in bash's $(...)
	if err != nil || orphaned(s.tty.own, table) || unnoticed {
		// Nobody could continue us. A command that wants the terminal would stop again at once.
		if s.queued = forTerminal; !s.queued {
			s.undone, s.looks = true, lateLooks
			s.resume()
		}
		return
	}
	switch {
	case !forTerminal:
		s.suspend(table, mine)
	case s.tty.lent(foreground, table):
		s.queued = true // a stop of our job would stop its other supervisors, and cost their locks
	default:
		// As the kernel would do without us: a shell continues only a job that has stopped as a
		// whole, and an outer supervisor hands over the terminal only for these signals.
		_ = unix.Kill(0, by)
	}
}

// serveCleanup gives the terminal to a command that asks for it while it is being ended. That
// needs a watchdog: without the terminal, the rest of our job may stop us.
func (s *supervisor) serveCleanup(asks bool) {
	if asks && s.said != nil {
		s.handed, s.looks = true, lateLooks
		s.resume()
	}
}

// cause is the signal that a stop of the command stands for.
func (s *supervisor) cause(by unix.Signal, foreground int) unix.Signal {
	if s.suspendedMeanwhile() {
		return unix.SIGTSTP
	}
	if by != unix.SIGSTOP || foreground == s.child.pid {
		return by
	}
	return cmp.Or(blockedAsking(s.child.pid), by)
}

// suspendedMeanwhile reports whether our SIGTSTP has found the command stopped already.
// No event tells of that, and SIGCONT would drop the signal.
func (s *supervisor) suspendedMeanwhile() bool { return s.asked && suspensionPending(s.child.pid) }

// goesOn continues a command of the foreground job if it has stopped only for the terminal.
// It reports whether it did.
func (s *supervisor) goesOn(by unix.Signal, forTerminal bool) bool {
	if forTerminal {
		s.handed, s.looks = true, lateLooks // it wants the terminal, and we do not
	} else if !s.answersLate(by) {
		return false
	}
	s.resume()
	return true
}

// pausedAlone reports whether a stop was meant for the command, and not for its supervisor.
// A command may answer SIGTSTP with SIGSTOP, as an inner supervisor does.
func (s *supervisor) pausedAlone(by unix.Signal) bool {
	return !s.asked && (by == unix.SIGSTOP || by == unix.SIGTSTP)
}

// continued reports whether a stop of the command is over: the table shows that, or a
// signal ends it now. A supervisor that was stopped itself hears of the stop and the signal
// at the same time.
func (s *supervisor) continued(table map[int]process) (over bool) {
	_, over = table[s.child.pid] // /proc may hide it
	for _, p := range table {
		if (p.group == s.family.group || p.pid == s.child.pid) && p.mayBeStopped() {
			over = false
		}
	}
	return s.takeAllSignals() || over
}

// offerTerminal serves a command that waits for the terminal without an event: one that is
// queued, or one whose first process ignores SIGTTIN, as timeout does.
func (s *supervisor) offerTerminal() {
	if s.queued && s.suspendedMeanwhile() {
		s.queued = false
		s.stopped(unix.SIGTSTP)
	} else if s.queued {
		s.queued = false
		s.tty.reclaim()
		s.resume() // it asks again
	} else if s.tty.foreground() != s.child.pid {
		if by := waitingForTerminal(s.child.pid); by != 0 {
			s.stopped(by)
		}
	}
}

// lateLooks is for how many ticks a late answer is expected. su and nsenter answer the stop of
// their child with SIGSTOP, which may come after our SIGCONT. It looks like a pause, so the time is short.
const lateLooks = 2

// answersLate reports whether a stop of the command may be such an answer. An inner
// supervisor answers a stop for the terminal with the same signal, so its SIGSTOP is meant.
func (s *supervisor) answersLate(by unix.Signal) bool {
	return s.looks > 0 && by == unix.SIGSTOP && !s.asked && !runsThisProgram(s.child.pid)
}

// continueLate continues a process that has stopped later than its script. It has missed our
// SIGCONT, and no event tells of its stop. An inner supervisor may be late by any time.
func (s *supervisor) continueLate(table map[int]process) {
	// If the command is stopped too, an event tells of that.
	expected := s.looks > 0 && !table[s.child.pid].mayBeStopped()
	s.looks = max(0, s.looks-1)
	for _, p := range table {
		if p.group == s.family.group && p.mayBeStopped() && (expected || s.undone && runsThisProgram(p.pid)) {
			s.resume()
			return
		}
	}
}

// continueSuspended undoes a ^Z that no shell sees: there is none, or the signal has missed the script
// around us. There is no event if the command's first process catches it, or waits in vfork.
func (s *supervisor) continueSuspended(table map[int]process) {
	// A script would have stopped without us. If the first process is stopped, an event tells of that.
	missed := s.tty.foreground() == s.child.pid && !s.tty.startedByShell() && !table[s.child.pid].mayBeStopped()
	if !missed && !s.tty.withoutShell(s.child.pid, table) {
		return
	}
	for _, p := range table {
		if p.group != s.family.group || !p.mayBeStopped() {
			continue
		}
		inner := missed && p.state == 'T' && runsThisProgram(p.pid) // a supervisor stops with SIGSTOP
		if inner || stopSignal(p.pid) == unix.SIGTSTP || suspensionPending(p.pid) {
			s.looks = lateLooks
			s.resume()
			return
		}
	}
}

// suspend stops this process, and the rest of its job if that is in the foreground.
func (s *supervisor) suspend(table map[int]process, mine bool) {
	if s.Notice != nil && mine {
		left := s.dueAt(s.end).Sub(Now()).Truncate(time.Second)
		s.Notice(fmt.Sprintf("suspended, so the lock is not being renewed; resume within %v, or the lock is lost and the command is terminated", left))
		if s.continued(table) {
			return // the notice has taken its time, and no second SIGCONT would come
		}
	}
	for _, p := range table { // the rest of a pipeline
		if mine && p.group == s.tty.own && p.pid != os.Getpid() {
			_ = unix.Kill(p.pid, unix.SIGTSTP)
		}
	}
	_ = unix.Kill(os.Getpid(), unix.SIGSTOP)
}

// resume continues the command, with the terminal if that is for it.
func (s *supervisor) resume() {
	if s.handed && s.tty.foreground() == s.tty.own {
		_ = s.tty.give(s.child.pid) // without it, it will be stopped again
	}
	s.pass(unix.SIGCONT)
}

// tick looks for what happens at the terminal without an event.
func (s *supervisor) tick() {
	if s.tty.foreground() == 0 {
		s.ticksWithoutTerminal++
	}
	s.offerTerminal()
	table, err := processes()
	if err != nil {
		return // the next look may succeed
	}
	s.continueLate(table)
	s.continueSuspended(table)
	s.family.living(table)
	s.noteTerminal()
}

// noteTerminal notes that a known member has taken the terminal without asking, as gdb does for
// its program. When that group is dead, nobody can tell whose it was.
func (s *supervisor) noteTerminal() {
	_, taken := s.family.known[s.tty.foreground()]
	s.handed = s.handed || taken
}

// leaveTerminal takes the terminal back from the command, and its settings too
// when that could not do it itself.
func (s *supervisor) leaveTerminal(restore bool) {
	if s.tty == nil {
		return
	}
	defer s.tty.close()
	// A job of the command may have died with the terminal: then its group is empty.
	foreground := s.tty.foreground()
	if foreground == s.child.pid || s.handed && errors.Is(unix.Kill(-foreground, 0), unix.ESRCH) {
		_ = s.tty.give(s.tty.own) // it is gone, then
		if restore {
			s.tty.restore()
		}
	}
}
