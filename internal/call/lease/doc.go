// Package lease has the rules by which a holder keeps one grant: when it must stop, when it
// renews, and when its release is settled. It does no I/O and reads no clock. Package client
// drives it: it tells each event, and then sets its timers and contexts by the state.
//
//	state.Grant(offer, now)
//	state.Keep(now, ttl) // RenewAt is set now
package lease
