package supervise

// phase is how far a run has come. The phases are in order, and a run may skip any of them.
type phase int

const (
	starting   phase = iota // the command is still a gate
	running                 // the command runs
	exited                  // it has ended, and the rest of its family may not have
	lingering               // the rest may finish until lingerEnd
	awaiting                // the rest was told to stop, and may take its time
	stopping                // SIGKILL is planned for killAt; from here on, the command may run or not
	terminated              // all have got SIGTERM from begin
	killed                  // all have got SIGKILL from look
	over                    // nobody of the family runs any more
)

// enter moves on to a phase, unless the run is beyond it.
func (s *supervisor) enter(p phase) { s.phase = max(s.phase, p) }

// commandEnded also answers in the phases from stopping on.
func (s *supervisor) commandEnded() bool { return s.phase != starting && s.events == nil }
