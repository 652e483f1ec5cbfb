package connmem

import "time"

// To close a connection costs its waiters their places. So the last part of the budget is a
// reserve: the server refuses new work there, and reads only as fast as it refuses.
const (
	maxReserve = 32 << 20
	// smallRead holds about 50 calls. A full read could take the whole reserve at once.
	smallRead = 1 << 10
	// A connection without room may add paceCalls calls. Then its reader waits for their
	// answers, but only for paceLimit: they may depend on bytes that it has not read.
	paceCalls = 32
	paceLimit = 100 * time.Millisecond
)

func (b *Budget) reserve() int64 { return min(b.limit/4, maxReserve) }

// Limit implements Conn.
func (c *conn) Limit() int64 { return c.budget.limit }

// HasRoom implements Conn. Half of the reserve is divided among the callers, and each part among
// that caller's connections. So a caller that fills the budget does not lock the others out.
func (c *conn) HasRoom() bool {
	b := c.budget
	if b.used.Load() <= b.limit-b.reserve() {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return c.booked.Load()*int64(len(b.callers))*int64(b.callers[c.caller]) <= b.reserve()/2
}

// pace lets the server catch up with a burst of calls. It returns the part of p to read into.
func (c *conn) pace(p []byte) []byte {
	if b := c.budget; b.used.Load() <= b.limit-3*b.reserve() {
		return p
	}
	for begun := time.Now(); c.isAhead(); <-time.After(time.Millisecond) {
		if time.Since(begun) >= paceLimit {
			c.paced = c.openCalls()
			break
		}
	}
	return p[:min(len(p), smallRead)]
}

func (c *conn) isAhead() bool {
	open := c.openCalls()
	if open < c.paced || c.HasRoom() {
		c.paced = open
	}
	return open > c.paced+paceCalls
}

func (c *conn) openCalls() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls)
}
