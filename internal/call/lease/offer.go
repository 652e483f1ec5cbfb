package lease

import (
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
)

// Offer is a grant as an answer has told it.
type Offer struct {
	ExpiresAt time.Time
	Asked     clock.Mark    // before the call that told the end
	Span      time.Duration // the most that was left when the cluster told the end
}

// Remaining is what the grant surely has left.
func (o *Offer) Remaining(now clock.Mark) time.Duration {
	return o.ExpiresAt.Sub(now.Time()) - now.SleptSince(o.Asked)
}

// Usable is how long a holder could work under the grant.
func (o *Offer) Usable(now clock.Mark) time.Duration { return o.Remaining(now) - Margin(o.Span) }

// IsInDoubt reports whether the grant may have much more left than it seems to have:
//
//   - The machine has slept. That counts against the grant, although it may have been in the queue.
//   - Little seems to be left. The end may count from long before the grant: a try has waited for a
//     leader, or the end could not be read after a wait.
//
// Little is three eighths of the TTL. The first renewal in the background gets a third of that, for
// the whole call, which can wait for several disk writes.
func (o *Offer) IsInDoubt(now clock.Mark) bool {
	return now.SleptSince(o.Asked) > 0 || o.Usable(now) <= max(0, o.Span/8*3)
}
