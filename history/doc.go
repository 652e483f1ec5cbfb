// Package history records the calls of a lock cluster's clients, and checks them against the
// cluster's guarantees.
//
//	rec := history.New()
//	a, b := rec.Client(cl, "a"), rec.Client(cl, "b") // clients like any other
//	…                                                // run anything through them
//	if err := rec.History().Check(history.Bounds{}).Err(); err != nil {
//		t.Error(err) // names the rule and the two operations that break it
//	}
//
// A recorder wraps any client.Client. Its History can be checked at once, or
// written as lines of JSON and checked elsewhere: by Read and Check, or by the
// command `raftlock check`.
//
// # What Check reports
//
// Check takes O(n log n) time. It reports no false positives for a correct cluster, even with lost,
// delayed or repeated messages, or without a leader. Its Rules assume only the following:
//
//   - An operation takes effect between its call and its response.
//   - An operation without a response may take effect at any later time, or never.
//   - A lock is held from the response until its promised expiry, or until a release is called.
//
// A violation names two operations, and explains why they conflict.
//
// # Limits
//
// A passing check does not prove that a cluster is correct. Report.Compared counts how often each
// rule applied. Report.Thin means that the history has no evidence about mutual exclusion.
//
// The rules about lateness count only time in which responses arrive, because TTLs stop counting
// down without a leader. To exercise them, let a client read a lock every few milliseconds. The
// rules about queues need reads with IncludeWaiters, because nothing else shows the waiters.
//
// Record every call that can end a hold. A release or withdrawal through an unwrapped client makes
// a correct history look wrong. So does a grant that its owner first requested through one.
//
// # File format
//
// A history has one JSON object per line. The first is
//
//	{"format":"raftlock-history","version":2}
//
// Each further line is an operation, with the fields of Op. Times are nanoseconds since the start
// of the recording. The format is stable: an incompatible change gets a new version, and readers
// reject unknown fields. Read also accepts version 1, which has no shared locks or semaphores.
package history
