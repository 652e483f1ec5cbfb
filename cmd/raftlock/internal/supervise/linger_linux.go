package supervise

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// lingering reports whether the command has exited, and the processes that it left may still finish.
func (s *supervisor) lingering() bool { return s.lingerEnd != 0 && !s.stopping }

// linger handles the processes that outlive the command. After a normal exit they get Spec.Linger.
// After a signal they are terminated at once.
func (s *supervisor) linger() {
	if s.child.killedBy != 0 {
		s.begin(ByItself)
		return
	}
	if s.lingerEnd == 0 && !s.signalled {
		s.lingerEnd = Now().Add(s.lingerTime())
		// Background jobs ignore a ^C, so it must reach this process. One that needs the terminal asks for it.
		if s.Linger > 0 && s.tty.foreground() == s.child.pid && s.tty.give(s.tty.own) == nil {
			s.handed = false
		}
	}
	if s.signalled || Now() >= s.lingerEnd {
		s.cutShort = s.describeLeft()
		s.begin(ByItself)
	}
}

// lingerTime leaves the time to terminate the processes before Limit, but gives them at least half of what is left.
func (s Spec) lingerTime() time.Duration {
	if s.Limit == 0 {
		return s.Linger
	}
	left := s.Limit.Sub(Now())
	return min(s.Linger, max(left-s.Grace-s.Guard, left/2))
}

// stopLingering notes a signal that asks the command to terminate.
func (s *supervisor) stopLingering() {
	s.signalled = true
	if s.lingering() {
		s.cutShort = s.describeLeft()
	}
}

// describeLeft names the processes that were running at the last look.
func (s *supervisor) describeLeft() string {
	const most = 10
	if len(s.left) == 0 { // /proc hides them, or each lives too briefly
		return fmt.Sprintf("process group %d", s.family.group)
	}
	slices.SortFunc(s.left, func(a, b process) int { return a.pid - b.pid })
	var names []string
	for _, p := range s.left[:min(most, len(s.left))] {
		names = append(names, fmt.Sprintf("%q (pid %d)", p.name, p.pid))
	}
	if len(s.left) > most {
		names = append(names, fmt.Sprintf("and %d more", len(s.left)-most))
	}
	return strings.Join(names, ", ")
}
