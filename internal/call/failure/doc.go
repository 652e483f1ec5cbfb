// Package failure says why a call got no result from the lock table.
//
// A Failure has the code and the details that the caller will see. Its outcome tells whether
// the command may have been applied:
//
//	if f.Outcome == failure.OutcomeUnknown {
//		// repeat the call with the same RequestID to find out
//	}
//
// The texts of all common failures are in member.go. Calls share these values: never write to one.
// API turns a failure into the error that a caller sees.
package failure
