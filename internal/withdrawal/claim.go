package withdrawal

import "context"

// Claim is a caller that may send one request through several clients, as Hold does behind a
// wrapper. A Tracker knows only the calls of one client. So the claim decides about the withdrawal.
type Claim interface {
	// Adopt takes over the withdrawal of a request. It calls withdraw later, unless it keeps the
	// grant. It returns false if the request is not its own, or if it has given that up.
	Adopt(request string, withdraw func()) bool
}

// ClaimKey finds a Claim in the context of an Acquire.
type ClaimKey struct{}

// Finish is End for a call that may belong to a Claim. If a withdrawal is due, it calls withdraw:
// at once, or when the claim gives up. withdraw must not block, and must have Done called.
func (t *Tracker) Finish(ctx context.Context, key Key, outcome Outcome, withdraw func(Key)) {
	if outcome == Cancelled && t.leaveToClaim(ctx, key, withdraw) {
		outcome = Failed
	}
	if t.End(key, outcome) {
		withdraw(key)
	}
}

func (t *Tracker) leaveToClaim(ctx context.Context, key Key, withdraw func(Key)) bool {
	claim, ok := ctx.Value(ClaimKey{}).(Claim)
	return ok && claim.Adopt(key.Request, func() {
		if t.Begin(key) && t.End(key, Cancelled) {
			withdraw(key)
		}
	})
}
