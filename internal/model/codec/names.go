package codec

// RecentNames saves a decoder copies. The records of an entry or a snapshot come from a
// few clients, and often name one lock. The zero value is ready to use.
type RecentNames struct {
	lastLock string
	clients  [16]string
}

// Lock returns b as a string: the last one again, if it is the same.
func (r *RecentNames) Lock(b []byte) string {
	if string(b) != r.lastLock {
		r.lastLock = string(b)
	}
	return r.lastLock
}

// Client returns b as a string: one of the last few again, if it is the same.
func (r *RecentNames) Client(b []byte) string {
	if len(b) == 0 {
		return ""
	}
	slot := &r.clients[(int(b[len(b)-1])+len(b))%len(r.clients)]
	if string(b) != *slot {
		*slot = string(b)
	}
	return *slot
}
