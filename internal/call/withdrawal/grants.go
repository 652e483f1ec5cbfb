package withdrawal

import "context"

// keptGrants is how many unreleased grants a Tracker remembers at least. It needs a bound,
// because it does not see a grant expire, or a release through another client.
const keptGrants = 4096

// grant is what a release names.
type grant struct {
	lock, client string
	token        int64
}

// grants are some of the grants that callers were told of, and have not released.
type grants struct {
	tokens   map[Key]int64
	requests map[grant]string
}

func (g *grants) add(key Key, token int64) {
	if g.tokens == nil {
		g.tokens, g.requests = map[Key]int64{}, map[grant]string{}
	}
	g.tokens[key], g.requests[grant{key.Lock, key.Client, token}] = token, key.Request
}

func (g *grants) remove(released grant) {
	request, ok := g.requests[released]
	if !ok {
		return
	}
	delete(g.requests, released)
	if key := (Key{released.lock, released.client, request}); g.tokens[key] == released.token {
		delete(g.tokens, key)
	}
}

// Told notes that a call returns a grant. Call it before End. A Claim protects its grant itself,
// unless a wrapper has changed its RequestID.
func (t *Tracker) Told(ctx context.Context, key Key, token int64) {
	if key.Request == "" || IsDecided(ctx, key) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if max(len(t.newer.tokens), len(t.newer.requests)) >= keptGrants {
		t.forgetOlder()
	}
	t.newer.add(key, token)
}

// forgetOlder makes room for more grants. Under a new asker, the table spares the forgotten ones.
// Calls for other keys keep their asker, or the table would spare their grants, too. t.mu is held.
func (t *Tracker) forgetOlder() {
	if len(t.older.tokens) > 0 {
		t.asker = 0
	}
	for key := range t.older.tokens {
		if o, ok := t.calls[key]; ok {
			o.asker = t.newestAsker()
			t.calls[key] = o
		}
	}
	t.older, t.newer = t.newer, grants{}
}

// Releasing notes that a caller gives a grant up. It does not matter whether the release succeeds.
func (t *Tracker) Releasing(lock, client string, token int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.newer.remove(grant{lock, client, token})
	t.older.remove(grant{lock, client, token})
}

// Spare returns the outcome for End. A cancelled call needs no withdrawal if an earlier call
// has the grant of its key. But an attempt above 1 repeats that call: its caller has dropped the grant.
// A Claim knows that better: a wrapper's late copy can have any attempt.
func (t *Tracker) Spare(ctx context.Context, key Key, attempt int32, outcome Outcome) Outcome {
	if outcome != Cancelled {
		return outcome
	}
	if claim, ok := ctx.Value(ClaimKey{}).(Claim); attempt > 1 && (!ok || claim.IsGivenUp()) {
		return outcome
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.newer.tokens[key] != 0 || t.older.tokens[key] != 0 {
		return Failed
	}
	return outcome
}
