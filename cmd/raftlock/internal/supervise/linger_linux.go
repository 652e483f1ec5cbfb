package supervise

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// linger handles the processes that outlive the command. After a normal exit they get Spec.Linger.
// After a crash they are terminated at once.
func (s *supervisor) linger() {
	if s.child.killedBy != 0 {
		s.begin(ByItself)
		return
	}
	if s.lingerEnd == 0 && !s.shutdown.wasAsked() {
		s.lingerEnd = Now().Add(s.lingerTime())
		s.enter(lingering)
		if s.Linger > 0 {
			s.takeKeys()
		}
	}
	if s.shutdown.wasAsked() || Now() >= s.lingerEnd {
		s.result.CutShort = s.describe(s.left)
		s.begin(ByItself)
	}
}

// takeKeys takes the terminal from the processes that the command has left. Background jobs ignore
// a ^C, so it must reach this process. One that needs the terminal asks for it.
func (s *supervisor) takeKeys() {
	if s.tty.foreground() == s.child.pid && s.tty.give(s.tty.own) == nil {
		s.handed, s.hadTerminal = false, s.child.killedBy != 0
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

// noteCutShort names the processes that were still free to finish.
func (s *supervisor) noteCutShort() {
	if s.phase == lingering {
		s.result.CutShort = s.describe(s.left)
	}
}

// describe names some processes of the family.
func (s *supervisor) describe(list []process) string {
	const most = 10
	if len(list) == 0 || s.family.isBlind(list) { // /proc hides them, or each lives too briefly
		return fmt.Sprintf("process group %d", s.family.group)
	}
	slices.SortFunc(list, func(a, b process) int { return a.pid - b.pid })
	var names []string
	for _, p := range list[:min(most, len(list))] {
		names = append(names, fmt.Sprintf("%q (pid %d)", p.name, p.pid))
	}
	if len(list) > most {
		names = append(names, fmt.Sprintf("and %d more", len(list)-most))
	}
	return strings.Join(names, ", ")
}
