package autopilot

import "slices"

// resting are the reasons of waits that may last while all voters are well: there are few
// instances, or a member has no Join yet.
var resting = []Reason{NoSuccessor, NoReport}

// IsAtRest reports whether this step leaves the voters as they are, and says nothing against one.
func (s Step) IsAtRest() bool {
	return s.Action == None || s.Action == Wait && slices.Contains(resting, s.Reason)
}

// Note is the step as a warning in a status. It has the manual's terms, where the audit log has those of Why.
func (s Step) Note() string {
	why := s.Why()
	if state := map[Reason]string{
		Silent: "is unreachable", Closing: "is shutting down", Ephemeral: "has ephemeral storage", Resigned: "is shutting down, and has ephemeral storage",
	}[s.Reason]; state != "" {
		why = s.About + " " + state
	}
	return "membership change pending: " + why
}
