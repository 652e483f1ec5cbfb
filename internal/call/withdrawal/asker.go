package withdrawal

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
)

// askerOf returns the number to send with an Acquire, or with its withdrawal.
//
// A Tracker cannot know whether another client was told of the key's grant. The lock table can:
// a withdrawal with an asker ends only a grant for which nobody else has asked. Each Tracker has
// a random number for that. A withdrawal with 0 ends any grant of its key.
func (t *Tracker) askerOf(key Key) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cmp.Or(t.calls[key].asker, t.withdrawals[key].asker, t.newestAsker())
}

// askerFor is askerOf for a call, which may know better.
func (t *Tracker) askerFor(c *Call) uint64 {
	switch {
	case c.Request.Decides(c.Key):
		return 0
	case c.Source != Own:
		return c.Asker
	}
	return t.askerOf(c.Key)
}

// dueAsker is the number for the withdrawal that the end of a call has made due. Unless that call
// was cancelled, an earlier one needs the withdrawal. Then c may be that of another client.
// The number is always 0 if a Request has given the key up.
func (t *Tracker) dueAsker(c *Call, outcome Outcome) uint64 {
	t.mu.Lock()
	asker := t.withdrawals[c.Key].asker
	t.mu.Unlock()
	if outcome == Cancelled && asker != 0 {
		return t.askerFor(c)
	}
	return asker
}

// newestAsker is the number for calls that begin now. t.mu is held.
func (t *Tracker) newestAsker() uint64 {
	if t.asker == 0 {
		var random [8]byte
		rand.Read(random[:])
		t.asker = binary.LittleEndian.Uint64(random[:]) | 1<<63
	}
	return t.asker
}
