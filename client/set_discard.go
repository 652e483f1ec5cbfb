package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/retry"
)

// How a set of several locks is discarded. One loop does it, so a late release makes no more calls
// at once than any other. holder_discard.go says why, and for how long.

// longestSetRelease bounds the time that a discard gives its calls, which doubles after each timeout.
const longestSetRelease = 8 * releaseLimit

// discardRequest is what callers have asked of the discard of a set. The set's first lease has it.
type discardRequest struct {
	caller    context.Context // the latest one; only its values count
	withdraws bool            // the set was not handed over, so its requests must end, too
}

// setDiscard is the loop. It has no goroutine during its pauses.
type setDiscard struct {
	set, left holderSet
	since     *discardRequest // the request when left was filled
	limit     time.Duration   // of a batch
	until     time.Time
	failures  int
}

// releaseEach calls release for each lease. It returns the first error, and the leases that are left over.
func (s holderSet) releaseEach(ctx context.Context, release func(*holder, context.Context) error) (left holderSet, _ error) {
	var failures sync.Map
	err := s.each(ctx, func(l *holder) error {
		err := release(l, ctx)
		if err != nil {
			failures.Store(l, err)
		}
		return err
	})
	for _, l := range s {
		if failure, failed := failures.Load(l); failed && l.isLeftOver(failure.(error)) {
			left = append(left, l)
		}
	}
	return left, err
}

// discard releases the grants of a set that has ended, in the background. A further call joins the first.
func (s holderSet) discard(caller context.Context, withdraws bool) {
	first := s[0]
	first.mu.Lock()
	defer first.mu.Unlock()
	running := first.mu.setDiscard
	first.mu.setDiscard = &discardRequest{caller, withdraws || running != nil && running.withdraws}
	if running == nil {
		d := &setDiscard{set: s, limit: releaseLimit}
		d.start(first.mu.setDiscard)
	}
}

func (d *setDiscard) start(asked *discardRequest) {
	own := d.set[0].clock
	d.left, d.since, d.until = slices.Clone(d.set), asked, own.Now().Add(discardLimit)
	own.AfterFunc(holdPause, d.run)
}

// run goes on until a batch has a failure, so an outage costs one batch at a time.
func (d *setDiscard) run() {
	own, releases := d.set[0].clock, d.set[0].releases()
	defer releases.EndCall(releases.BeginCall()) // a Close waits for the next batches, too
	for len(d.left) > 0 && own.Now().Before(d.until) {
		if !d.releaseBatch() {
			d.failures++
			own.AfterFunc(retry.ReleasePause(d.failures), d.run)
			return
		}
	}
	d.end()
}

// releaseBatch reports whether nothing of the batch is left over.
func (d *setDiscard) releaseBatch() bool {
	first := d.set[0]
	first.mu.Lock()
	caller := first.mu.setDiscard.caller
	first.mu.Unlock()
	ctx, cancel := first.clock.WithTimeout(context.WithoutCancel(caller), runqueue.Stretch(d.limit))
	defer cancel()
	batch := d.left[:min(len(d.left), maxCallsAtOnce)]
	failed, _ := batch.releaseEach(ctx, (*holder).tryRelease)
	if ctx.Err() != nil { // behind a slow proxy, each call may take too long
		d.limit = min(2*d.limit, longestSetRelease)
	}
	d.left = append(d.left[len(batch):], failed...)
	return len(failed) == 0
}

// end starts over if another caller has come meanwhile, since its credentials may be better.
func (d *setDiscard) end() {
	first := d.set[0]
	first.mu.Lock()
	asked := first.mu.setDiscard
	isOver := asked == d.since
	if isOver {
		first.mu.setDiscard = nil
	}
	first.mu.Unlock()
	switch {
	case !isOver:
		d.start(asked)
	case asked.withdraws:
		d.set.withdrawAtOnce()
	}
}
