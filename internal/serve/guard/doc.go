// Package guard stands between calls from the network and a member's backend. It checks
// permissions and limits, filters answers, and writes the audit log.
//
//	gate := guard.NewGate(authorize, audit)
//	locks := guard.NewClient(backend)
//
//	ctx, err := gate.Admit(ctx, guard.CallOf(ctx, method, request))
//	if err == nil {
//		result, err = locks.Acquire(ctx, …)
//	}
//
// Admit refuses a method that has no rule, and Client refuses a context that was not
// admitted. So a method that somebody forgets is closed, not open.
//
// # Who owns a grant
//
// A caller chooses its ClientID, so that proves nothing. Client writes the identity before
// it: "billing::web-1". The lock table compares the whole text, and so keeps identities
// apart at every member and after every restart, without knowing of them.
package guard
