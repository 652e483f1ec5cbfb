package supervise

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// echoTime is how long one sender may take for all its signals. timeout signals its child and then its own
	// group, systemd one process after the other, and a hangup comes from both the shell and the kernel.
	echoTime = 100 * time.Millisecond
	// answerTime is how soon after a signal the command's end counts as the answer to it.
	answerTime = 5 * time.Second
	// quietTime is how long the processes may take to stop before the user is told of them.
	quietTime = 500 * time.Millisecond
)

// shutdown is a stop that somebody has asked for while the lock is healthy. The command gets the
// signal. When it has ended, the rest of its family is told to stop, and may take its time.
type shutdown struct {
	signal unix.Signal // the last one that has asked for it; 0 if none has
	at     Instant     // when that came
	forced bool        // by Spec.Stop
	toldAt Instant     // when the rest was told to stop; zero before that
	said   bool        // the user knows what is waited for

	insisted bool // a second signal has come since

	kept      reach    // the widest of the signals that were not passed on; see Spec.Stop
	term, key delivery // the widest SIGTERM, and the last SIGINT or SIGQUIT

	told map[int]int // the start time of each process that tellOrphans has told, by pid; nil if that is not in use
}

// delivery says who of the family has got a signal. Many programs give up their cleanup at a second one.
type delivery struct {
	reach reach
	at    Instant
}

// covers reports whether the signal went to where a process is.
func (d delivery) covers(p process, group int) bool {
	return d.reach == toAll || d.reach == toGroup && p.group == group
}

// hasReached is covers for a process that is older than the signal.
func (d delivery) hasReached(p process, group int) bool {
	const tick = Instant(10 * time.Millisecond) // the unit of a start time
	return d.covers(p, group) && p.started-int(d.at/tick) <= 0
}

// wasAsked reports whether such a signal has ever come, even if it turned out to be a reload.
func (d shutdown) wasAsked() bool { return d.at != 0 }

// sighups is what tells a reload from a stop, once the command has ended.
type sighups struct {
	last       Instant // zero if none has come
	wasWide    bool    // one has reached the command's children too, as a hangup does
	commandEnd Instant
}

func (h sighups) wereReloads() bool {
	return h.last != 0 && !h.wasWide && h.commandEnd >= h.last.Add(answerTime)
}

// asksToEnd reports whether a signal ends a program that follows the conventions.
func asksToEnd(sig unix.Signal) bool {
	return sig == unix.SIGHUP || sig == unix.SIGTERM || isKey(sig)
}

// isKey reports whether a signal is that of ^C or ^\.
func isKey(sig unix.Signal) bool { return sig == unix.SIGINT || sig == unix.SIGQUIT }

// askToEnd notes such a signal. A second one ends the patience, unless the command is there to answer it.
func (s *supervisor) askToEnd(sig unix.Signal) {
	s.noteCutShort()
	d := &s.shutdown
	switch isEcho := d.signal != 0 && Now() < d.at.Add(echoTime); {
	case isEcho && sig != unix.SIGTERM:
	case isEcho:
		d.signal = sig // the rest must get it, too
	case d.toldAt != 0 || d.forced:
		d.insisted = true
	case d.signal == unix.SIGTERM: // the rest must still get that
		d.at = Now()
	default:
		d.signal, d.at = sig, Now()
	}
}

// noteReach notes who gets such a signal, which has come at an instant.
func (s *supervisor) noteReach(sig unix.Signal, r reach, at Instant) {
	if r == toAll {
		s.result.Broadcast = true
	} else {
		at = Now() // the supervisor sends it
	}
	switch d := &s.shutdown; {
	case sig == unix.SIGHUP:
		s.sighups.last, s.sighups.wasWide = Now(), s.sighups.wasWide || r != alone
	case isKey(sig) && s.commandEnded():
		d.key = delivery{max(r, toGroup), at}
	case isKey(sig):
		d.key = delivery{r, at}
	case r >= d.term.reach:
		d.term = delivery{r, at}
	}
}

// noteCommandEnd takes the signals first. They are not late: the command may have got its own copy.
func (s *supervisor) noteCommandEnd() {
	at := Now()
	mayBeFirst := asksToEnd(s.child.killedBy) && s.tty.foreground() != s.child.pid || s.witnesses.outside.got().only(asksToEnd) != 0
	if mayBeFirst && s.phase == running && !s.shutdown.wasAsked() && len(s.arrivals) == 0 {
		<-time.After(echoTime) // a sender to all processes may come to this one last
	}
	s.enter(exited)
	s.takeAllSignals()
	s.events, s.sighups.commandEnd = nil, at
}

// forceShutdown answers Spec.Stop.
func (s *supervisor) forceShutdown() {
	s.takeAllSignals() // one of them may be its cause
	s.Stop = nil
	if s.phase >= stopping {
		return
	}
	s.keepTime(func() { s.left = s.family.left() }) // SIGKILL may come before the next look has ended
	if s.shutdown.term.reach != toAll {
		s.signal(unix.SIGTERM, s.shutdown.kept, Now())
	}
	s.shutdown.forced = true
	if !s.Patient {
		s.stop(ByItself)
	}
}

// shutsDown reports whether the command, which has ended, was asked to. A key does not
// reach the supervisor while the command has the terminal.
func (s *supervisor) shutsDown() bool {
	d := &s.shutdown
	switch outlived := d.toldAt == 0 && Now() >= d.at.Add(answerTime); {
	case outlived && d.signal == unix.SIGHUP: // it was a reload
		d.signal = 0
	case outlived && isKey(d.signal): // the rest may be younger than that signal
		d.signal = unix.SIGTERM
	}
	if d.signal == 0 && isKey(s.child.killedBy) && s.tty.foreground() == s.child.pid {
		d.signal, d.at, d.key = s.child.killedBy, Now(), delivery{toGroup, Now()}
	}
	return d.signal != 0
}

// awaitRest does what is due in a shutdown, after the command's end.
func (s *supervisor) awaitRest() {
	d := &s.shutdown
	switch {
	case s.family.isBlind(s.left): // nobody could tell when they have ended
		s.begin(ByItself)
		return
	case d.toldAt == 0 && Now() >= d.at.Add(echoTime): // so a signal that answers what they do next is no echo
		d.toldAt = Now()
		s.enter(awaiting)
		s.tellRest()
	case s.phase == awaiting && !d.said && Now() >= d.toldAt.Add(quietTime):
		d.said = true
		if left := s.describe(s.left); s.Waiting != nil {
			s.keepTime(func() { s.Waiting(left) })
		}
	}
	if d.told != nil {
		s.keepTime(s.tellOrphans)
	}
}

// tellRest asks the processes that the command has left to stop.
func (s *supervisor) tellRest() {
	if s.child.killedBy == 0 {
		s.result.CutShort = s.describe(s.left)
	}
	s.takeKeys()
	if !s.Patient {
		s.stop(ByItself)
	}
	if !isKey(s.shutdown.signal) || s.shutdown.key.reach == alone {
		s.keepTime(func() {
			if hidesProcesses() && s.shutdown.term.reach == alone { // only a signal to the group reaches those
				s.family.terminate(s.dog.term, s.killBy(s.end))
			} else {
				s.shutdown.told = map[int]int{}
			}
		})
		return
	}
	// The group has got that signal, but a shell's background jobs ignore it.
	s.keepTime(func() {
		for _, p := range s.left {
			if !s.shutdown.key.covers(p, s.family.group) || Ignores(p.pid, s.shutdown.signal) {
				_ = unix.Kill(p.pid, unix.SIGTERM) // see terminate
			}
			_ = unix.Kill(p.pid, unix.SIGCONT)
		}
	})
}

// tellOrphans sends one SIGTERM to each process that has no parent left in the family. Like the command,
// it may be a worker that lets its children finish. They are told when it has ended.
func (s *supervisor) tellOrphans() {
	children, living := map[int][]process{}, map[int]bool{}
	for _, p := range s.left {
		children[p.parent], living[p.pid] = append(children[p.parent], p), true
	}
	next := slices.DeleteFunc(slices.Clone(s.left), func(p process) bool { return living[p.parent] })
	for ; len(next) > 0; next = next[1:] {
		p := next[0]
		if started, ok := s.shutdown.told[p.pid]; ok && started == p.started {
			continue
		}
		s.shutdown.told[p.pid] = p.started
		passesItOn := !isShell(p.pid) // a shell with a trap would wait for its child
		if !s.shutdown.term.hasReached(p, s.family.group) && unix.Kill(p.pid, unix.SIGTERM) != nil {
			passesItOn = false // it has ended, or changed its user
		}
		if Now() < s.killBy(s.end) { // see terminate
			_ = unix.Kill(p.pid, unix.SIGCONT)
		}
		if !passesItOn {
			next = append(next, children[p.pid]...)
		}
	}
	maps.DeleteFunc(s.shutdown.told, func(pid, _ int) bool { return unix.Kill(pid, 0) == unix.ESRCH })
}

func isShell(pid int) bool {
	program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)) // it may have ended
	name := filepath.Base(strings.TrimSuffix(program, " (deleted)"))
	return slices.Contains([]string{"sh", "ash", "bash", "busybox", "dash", "ksh", "ksh93", "mksh", "zsh"}, name)
}

// hungUp reports whether the terminal has just gone. Long after that, a SIGHUP is somebody's own.
func (s *supervisor) hungUp() bool {
	return s.tty != nil && s.tty.foreground() == 0 && s.ticksWithoutTerminal < 5
}

// noteSurvivors keeps the list of those who ran at the last look before SIGKILL. A later look
// would miss them, because the watchdog and a timer send that signal, too.
func (s *supervisor) noteSurvivors() {
	if Now() < s.firstKill() {
		s.survivors = s.left
	}
}

// firstKill is when the supervisor or the watchdog sends SIGKILL.
func (s *supervisor) firstKill() Instant { return min(s.killAt, s.end.Add(-s.Guard)) }

// describeKilled names the processes that have got SIGKILL.
func (s *supervisor) describeKilled() string {
	if s.killAt == 0 || Now() < s.firstKill() || len(s.survivors) == 0 {
		return ""
	}
	return s.describe(s.survivors)
}
