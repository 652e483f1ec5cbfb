// Package monitor is a member's side of pb.Diagnostics.
//
//	m.Report(req)                 // a client tells of nested waits and lost locks
//	history := m.GetHistory(ctx)  // the page asks
//
// Reports of waits go to the leader, which looks for deadlocks. What the log does not have goes to
// all members, so that the next leader knows it: forced releases, deadlocks, lost instances and the
// reasons of losses. That is best effort, and nothing is repeated. Every member answers with the leader's history.
package monitor
