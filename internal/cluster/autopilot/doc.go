// Package autopilot has the decisions of a cluster that runs itself. They are pure functions.
//
//	step := autopilot.Next(&state)                  // voters.go: the leader's next change
//	verdict := autopilot.Founding(self, 0, answers) // founding.go: may a new cluster begin?
//	plan, err := autopilot.Recovery(asked, gone, false) // recovery.go: may the survivors go on alone?
//
// With an arbiter, package mandate answers the last two questions.
//
// Package instance observes, and carries the decisions out. A wrong observation cannot make
// Next unsafe: each step is an ordinary change of the members, which the replica checks.
package autopilot
