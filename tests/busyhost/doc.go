// Package busyhost checks a cluster whose processes all wait long for a processor.
//
// The tests run in virtual time. They set the scheduling delay that the library measures, and delay
// each message and disk write to match. bench/busyhost fills real run queues.
package busyhost
