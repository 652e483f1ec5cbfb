package withdrawal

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

// told notes that a call returns a grant.
func (t *Tracker) told(key Key, token int64) {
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
		if o, ok := t.calls[key]; ok && o.running > 0 {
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

// spares reports whether a cancelled call needs no withdrawal, because an earlier call has the grant
// of its key. But an attempt above 1 repeats that call: its caller has dropped the grant.
// A Request knows that better: a wrapper's late copy can have any attempt.
func (t *Tracker) spares(c *Call) bool {
	if c.Attempt > 1 && (c.Request == nil || c.Request.dropped.Load()) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.newer.tokens[c.Key] != 0 || t.older.tokens[c.Key] != 0
}
