package withdrawal

import "context"

// Claim is a caller that may send one request through several clients, as Hold does behind a
// wrapper. A Tracker knows only the calls of one client. So the claim decides about the withdrawal.
type Claim interface {
	// Adopt takes over the withdrawal of a request. It calls withdraw when it gives the request up,
	// or at once if it has done so. It returns false if the request is not its own.
	// It may still call withdraw then, if a wrapper has renamed its request.
	Adopt(key Key, withdraw func()) bool
	// Decides reports whether the claim knows that no withdrawal of the key can end a grant that
	// is in use. It takes no lock.
	Decides(key Key) bool
	// IsGivenUp reports whether nobody will get the claim's grant. It takes no lock.
	IsGivenUp() bool
}

// ClaimKey finds a Claim in the context of an Acquire.
type ClaimKey struct{}

// IsDecided reports whether the context has a Claim that decides about the key.
func IsDecided(ctx context.Context, key Key) bool {
	claim, ok := ctx.Value(ClaimKey{}).(Claim)
	return ok && claim.Decides(key)
}

// relayKey marks the context of a call that another client has passed on.
type relayKey struct{}

// Relayed returns the context for a client that passes a call on, and withdraws it itself.
func Relayed(ctx context.Context) context.Context { return context.WithValue(ctx, relayKey{}, true) }

// Finish is End for a call that may belong to a Claim. If a withdrawal is due, it calls withdraw:
// at once, or when the claim gives up. withdraw must not block, and must have Done called.
func (t *Tracker) Finish(ctx context.Context, key Key, outcome Outcome, withdraw func(key Key, asker uint64)) {
	relayed := ctx.Value(relayKey{}) != nil
	if outcome == Cancelled && (relayed || t.LeaveToClaim(ctx, key, withdraw)) {
		outcome = Failed
	}
	if t.End(key, outcome) {
		withdraw(key, t.dueAsker(ctx, key, outcome))
	}
	// A wrapper may still drop the grant, or the repeat that would withdraw it.
	if (outcome == Granted || outcome == Unsure) && !relayed {
		t.LeaveToClaim(ctx, key, withdraw)
	}
}

// LeaveToClaim offers the withdrawal of a key to the context's Claim, and returns the result of Adopt.
func (t *Tracker) LeaveToClaim(ctx context.Context, key Key, withdraw func(key Key, asker uint64)) bool {
	claim, ok := ctx.Value(ClaimKey{}).(Claim)
	if !ok {
		return false
	}
	start, hasAsker := func() { withdraw(key, t.Asker(ctx, key)) }, !claim.Decides(key)
	return claim.Adopt(key, func() {
		if t.follow(key, start, hasAsker) { // the withdrawal that is under way may spare the grant
			return
		}
		if t.Begin(key) && t.End(key, givenUp) {
			start()
		}
	})
}
