// Package membership says who belongs to the cluster.
//
// A Roster lists the members. It is replicated like the lock table, and never changes: a
// Change in the log makes a new one.
//
//	next, err := roster.Apply(&change, index)
//
// A change that does not fit the roster is an error on every member alike, and changes
// nothing. The package is pure. Package replica decides which changes are proposed.
package membership
