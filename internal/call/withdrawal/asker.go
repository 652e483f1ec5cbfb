package withdrawal

import (
	"crypto/rand"
	"encoding/binary"
)

// asker returns the number to send with an Acquire, or with its withdrawal.
//
// A Tracker cannot know whether another client was told of the key's grant. The lock table can:
// a withdrawal with an asker ends only a grant for which nobody else has asked. Each Tracker has
// a random number for that. A withdrawal with 0 ends any grant of its key.
func (c *Call) asker(ofKey uint64) uint64 {
	switch {
	case c.Request.Decides(c.Key):
		return 0
	case c.Source != Own:
		return c.Asker
	}
	return ofKey
}

// dueAsker is the number for the withdrawal that the end of a call has made due. Unless that call
// was cancelled, an earlier one needs the withdrawal. Then c may be that of another client.
// The number is always 0 if a Request has given the key up.
func (t *Tracker) dueAsker(c *Call, outcome Outcome) uint64 {
	t.mu.Lock()
	asker := t.calls[c.Key].asker
	t.mu.Unlock()
	if outcome == Cancelled && asker != 0 {
		return c.asker(asker)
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
