package nodebackend

import (
	"context"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/pb"
)

// maxListings is how many large listings a member makes at a time. Each takes the processor and
// keeps a copy of the table: thousands at once would leave the loop without time.
const maxListings = 4

var tooManyListings = failure.New(pb.ErrorCode_RATE_LIMITED, failure.OutcomeNotProposed, "too many listings are under way")

// beginListing waits for a place among the listings. An identity first needs one of its own turns,
// so that it cannot take all places. Call end also after a failure.
func (m *Member) beginListing(ctx context.Context, identity string, patience time.Duration) (end func(), _ *failure.Failure) {
	view := m.loop.Leader()
	limit := m.life.Clock.NewTimer(patience)
	defer limit.Stop()
	turns, leave := m.listers.Enter(identity, func() chan struct{} { return make(chan struct{}, maxListings-1) })
	needed, taken := []chan struct{}{turns, m.listings}, 0
	if identity == "" {
		needed = needed[1:]
	}
	end = func() {
		for _, places := range slices.Backward(needed[:taken]) {
			<-places
		}
		leave()
	}
	for ; taken < len(needed); taken++ {
		select {
		case needed[taken] <- struct{}{}:
		case <-limit.C:
			return end, m.whyNoPlace(view)
		case <-m.life.Ctx.Done():
			return end, failure.MemberGone
		case <-ctx.Done():
			return end, failure.EndedBy(ctx.Err(), failure.OutcomeNotProposed)
		}
	}
	return end, nil
}

// whyNoPlace is the failure of a listing that has waited in vain since a view. If the other
// listings have waited for a leader, that is no overload: a repeat or another member may help.
func (m *Member) whyNoPlace(since *loop.View) *failure.Failure {
	if m.loop.Leader().Lead == 0 {
		return failure.NoLeader.Because(m.loop.WhyNotRunning())
	}
	if chans.IsClosed(since.Outdated()) {
		return failure.NotProposed
	}
	return tooManyListings
}
