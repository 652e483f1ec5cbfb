package callstream

import (
	"sync"
	"sync/atomic"
	"time"
)

// activePeriod is how long a stream counts at least after it has sent an acquire.
const activePeriod = 250 * time.Millisecond

// activeClients counts the streams that have sent an acquire in this period, or in the last one if
// those were more. Clients that are idle, or only hold locks, need no share of the member.
type activeClients struct {
	latest atomic.Uint32

	mu            sync.Mutex
	period        time.Time // its start
	current, last uint32
}

// add takes in an acquire of a stream. counted is what add has last returned for that stream.
func (a *activeClients) add(counted, now time.Time) time.Time {
	if now.Sub(counted) < activePeriod {
		return counted
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch age := now.Sub(a.period); {
	case age >= 2*activePeriod:
		a.period, a.last, a.current = now, 0, 0
	case age >= activePeriod:
		a.period, a.last, a.current = now, a.current, 0
	}
	a.current++
	a.latest.Store(max(a.current, a.last))
	return a.period
}

// count is as of the latest acquire, and at least 1.
func (a *activeClients) count() uint32 { return max(a.latest.Load(), 1) }
