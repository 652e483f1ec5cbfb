// Package deadlock finds the cycles in a wait-for graph.
//
//	deadlocks := deadlock.Find(table.View(), waits)
//
// It uses graph reduction, as for resources with several units. Every holder that waits for nothing is
// assumed to release. That serves waiters, whose enclosing holders release in turn. The strongly
// connected components of what remains are the deadlocks. So a long queue is none, and neither is
// a wait for a permit that somebody else will free.
package deadlock
