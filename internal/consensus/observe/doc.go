// Package observe counts what happens in a member, and logs what an operator must know:
// a lock that expired, a waiter that was refused, a slow disk. It also keeps a bounded
// history: the most contended locks of the last hour, and recent events.
//
//	recorder := observe.New(clock, logger)
//	recorder.Committed(took, &entry, &outcome) // the parts of a member report
//	values := recorder.Read()                  // a scrape reads
//
// Nothing in a member depends on what it records. It links no monitoring system.
package observe
