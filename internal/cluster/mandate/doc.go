// Package mandate has the rules by which a cluster uses its arbiter. They are pure functions.
// Package instance observes, and carries the decisions out.
//
// An arbiter is one record that instances change by compare-and-swap. It decides what an operator
// would decide with init and recover. mandate.pml checks these rules.
//
//  1. A member leads only under a mandate. It gets one by renewing the record of its generation.
//     The mandate lasts for the grace period, counted from before the write. Each member has its
//     own, so a failover needs no arbiter. A member without a quorum stops renewing.
//  2. A longer TTL is recorded before it is granted. The bound falls only when no mandate or lease
//     can rely on it any more.
//  3. If the record stays unchanged for the grace period, all mandates have ended. Then any instance
//     may begin a generation. That pauses for the recorded TTL, and its tokens start above the record's.
//  4. One of a recorded pair may stop its node, and begin a generation at once. Its log has every
//     committed entry, and the other one cannot commit without it.
//  5. The only voter marks the record as closed after it has stopped. The next start need not wait.
//  6. The record is off while a member does not use it. Nobody takes such a record over.
//
// A write that has timed out can still land. So a leader sets marks only on a version that it has
// read before its quorum confirmed it, and it writes the record before it changes the voters.
package mandate
