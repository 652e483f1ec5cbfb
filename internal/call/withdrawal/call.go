package withdrawal

import "context"

// Source says whose call a client makes.
type Source uint8

const (
	// Own is a call of the client's own caller.
	Own Source = iota
	// Remote is that of a client over the network, which remembers its grants itself.
	Remote
	// Relayed is that of another client, which withdraws it itself.
	Relayed
)

// Call is one Acquire at one client. Without a RequestID, nothing is tracked.
type Call struct {
	Key     Key
	Attempt int32           // as its caller has set it
	Context context.Context // its values may be the credentials for the withdrawal
	Request *Request        // nil unless the call is one of Hold, or of a handle
	Source  Source
	Asker   uint64 // to send with the call; Start sets it for an Own one

	// The client sets these before Finish.
	Outcome Outcome
	Token   int64 // if Granted
}

// Start counts a call in. It returns false while an earlier call with the same RequestID is
// being withdrawn: a grant made meanwhile would be withdrawn with it. Otherwise Finish must follow.
func (t *Tracker) Start(c *Call) bool {
	if c.Key.Request == "" {
		c.Asker = 0
		return true
	}
	asker := t.begin(c.Key)
	c.Asker, c.Outcome = c.asker(asker), Unsure // it stays if an interceptor panics, perhaps after the grant
	return asker != 0
}

// Fail sets the outcome of a call without a grant. One that only ran out of attempts or time
// is not withdrawn, because its caller may repeat it.
func (c *Call) Fail(mayHaveWon, cancelled bool) {
	switch {
	case !mayHaveWon:
		c.Outcome = Failed
	case cancelled:
		c.Outcome = Cancelled
	default:
		c.Outcome = Unsure
	}
}

// Finish counts a call out. If a withdrawal is due, it starts it, or leaves it to the call's Request.
func (t *Tracker) Finish(c *Call) {
	if c.Key.Request == "" {
		return
	}
	outcome := c.Outcome
	switch {
	case outcome == Granted && c.Source != Remote && !c.Request.Decides(c.Key):
		t.told(c.Key, c.Token)
	case outcome == Cancelled && (t.spares(c) || c.Source == Relayed || c.Request.adopt(t, c)):
		outcome = Failed
	}
	if t.end(c.Key, outcome) {
		t.Withdraw(c.Context, c.Key, t.dueAsker(c, outcome))
	}
	if c.Outcome != Cancelled && c.Source != Relayed { // a wrapper may still drop the grant
		c.Request.adopt(t, c)
	}
}
