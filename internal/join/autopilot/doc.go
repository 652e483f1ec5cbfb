// Package autopilot decides which instances vote. Next returns the leader's next change of the members.
//
// Package instance observes, and carries the step out. A wrong observation cannot make
// Next unsafe: each step is an ordinary change of the members, which the replica checks.
package autopilot
