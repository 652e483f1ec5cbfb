// Package diagnostics is the client's side of pb.Diagnostics. It tells the cluster what only a client
// knows: inside which holds a call waits, and why a lock was not renewed.
//
//	defer reporter.Track(ctx, lock, clientID, requestID)() // around an Acquire that may wait
//
// Reports are best effort, and no grant depends on them. A wait of under three seconds causes none.
package diagnostics
