// Package membership says who belongs to the cluster.
//
// A Roster lists the members. It is replicated like the lock table, and never changes: a
// Change in the log makes a new one.
//
//	next, err := roster.Apply(&change, index)
//
// A change that does not fit the roster is an error on every member alike, and changes
// nothing. The package is pure. Package replica decides which changes are proposed.
//
// # Why changes are safe
//
// A change takes effect when it is applied, and only then is the next one proposed. So at most
// one change is in doubt, and the majorities before and after it share a voter.
//
// A power cut can take a member's commit index and leave its entries. These rules cover that:
//
//   - At a start, every change in the log but the last counts as committed (bootstrap.raiseCommit).
//   - The leader writes an entry after each change. It puts the commit index on a majority's disks.
//   - A voter becomes a learner before it is removed. The second change proves the first.
//   - A member that refuses a vote, or asks for a pre-vote, says which entry is committed.
//   - After a promotion, the leader answers no read until the next entry is applied.
package membership
