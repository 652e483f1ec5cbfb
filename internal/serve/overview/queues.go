package overview

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/pb"
)

const (
	longWait  = 30 * time.Second
	longQueue = 20 // waiters
	// pileWait is how long a long queue may stand still. A burst is served, or moves, sooner.
	pileWait  = 10 * time.Second
	maxQueues = 20 * maxPage
	// maxLookUps is how many stuck locks are read one by one, because nobody waits for them at this moment.
	maxLookUps = 10
)

// queue is a lock that somebody waits for, or has given up on lately.
type queue struct {
	*client.LockInfo
	longestWait time.Duration
	blocked     time.Duration // how long its oldest grant has kept others waiting
	gaveUp      int64         // in that time
	callers     []string      // the last of those, the latest first
	moves       bool          // it was granted while its oldest waiter waited
	grows       bool          // see hasGrown
	starves     bool          // see History.starves
	deadlocked  bool
	lostAt      time.Time // when the history has lost the holder's instance, or zero
}

func (q *queue) isStuck() bool { return q.blocked >= longWait }

func (q *queue) isLong() bool {
	pilesUp := contenders(q.LockInfo) >= longQueue && !q.moves && q.longestWait >= pileWait
	return pilesUp || q.grows || q.starves
}

// queues are all that the verdict needs of the locks. To read them costs nothing for a lock that nobody waits for.
type queues struct {
	worstFirst []queue
	unread     int32 // beyond maxQueues
	// unreadStuck are beyond maxLookUps. If the history's list is full of stuck locks, there may be even more.
	unreadStuck int32
	mayBeMore   bool
	jobsOf      map[string][]string // see jobs.running
}

func readQueues(ctx context.Context, from Source, history func() History) (all queues, _ error) {
	ask := client.GetLocksRequest{Filter: &client.LockFilter{OnlyHeld: true, OnlyContested: true}, Limit: maxPage, IncludeWaiters: true}
	var locks []*client.LockInfo
	for more := true; more && all.unread == 0; {
		page, err := nextPage(ctx, from, &ask)
		if err != nil {
			return all, err
		}
		locks, more = append(locks, page.Locks...), page.HasMore
		if more && len(locks) >= maxQueues {
			all.unread = max(1, page.TotalMatching-int32(len(locks)))
		}
	}
	recorded, now := history(), time.Now()
	h := recorded.with(recorded.remembered)
	isLong := func(b *pb.Blockage) bool { return b.Until.AsTime().Sub(b.Since.AsTime()) >= longWait }
	var missing []string
	for _, b := range h.blockages {
		_, isListed := slices.BinarySearchFunc(locks, b.LockId, func(info *client.LockInfo, id string) int { return cmp.Compare(info.LockID, id) })
		if isLong(b) && !isListed {
			missing = append(missing, b.LockId)
		}
	}
	all.unreadStuck = int32(max(0, len(missing)-maxLookUps))
	all.mayBeMore = len(h.blockages) >= diagnostics.MaxBlockages && isLong(h.blockages[len(h.blockages)-1])
	others, err := lookUp(ctx, from, missing[:min(len(missing), maxLookUps)])
	ofIdle, ofContested := byLock(h.blockages), byLock(recorded.blockages)
	for _, info := range append(locks, others...) {
		b := ofContested[info.LockID]
		if contenders(info) == 0 {
			b = ofIdle[info.LockID]
		}
		q := queueOf(info, b, now)
		q.deadlocked, q.lostAt = len(h.DeadlocksOf(info.LockID)) > 0, h.lossOfHolder(info)
		q.grows, q.starves = h.hasGrown(info, q.longestWait), h.starves(info, now)
		all.worstFirst = append(all.worstFirst, q)
	}
	slices.SortStableFunc(all.worstFirst, func(a, b queue) int { return compareQueues(&b, &a) })
	return all, err
}

func byLock(blockages []*pb.Blockage) map[string]*pb.Blockage {
	found := map[string]*pb.Blockage{}
	for _, b := range blockages {
		found[b.LockId] = b
	}
	return found
}

func compareQueues(a, b *queue) int {
	if a.isStuck() && b.isStuck() {
		return b.AcquiredAt.Compare(a.AcquiredAt) // this order stays while waiters come and go
	}
	return cmp.Or(compareBools(a.isStuck(), b.isStuck()), compareBools(a.isLong(), b.isLong()), cmp.Compare(contenders(a.LockInfo), contenders(b.LockInfo)))
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// lookUp returns those of the locks that are held.
func lookUp(ctx context.Context, from Source, names []string) ([]*client.LockInfo, error) {
	found, errs := make([]*client.LockInfo, len(names)), make([]error, len(names))
	var reads sync.WaitGroup
	for i, name := range names {
		reads.Go(func() {
			// A pattern has no escapes, but ? also matches a *.
			filter := &client.LockFilter{LockIDPattern: strings.ReplaceAll(name, "*", "?"), OnlyHeld: true}
			page, err := nextPage(ctx, from, &client.GetLocksRequest{Filter: filter, Limit: maxPage})
			if errs[i] = err; err != nil {
				return
			}
			if at := slices.IndexFunc(page.Locks, func(info *client.LockInfo) bool { return info.LockID == name }); at >= 0 {
				found[i] = page.Locks[at]
			}
		})
	}
	reads.Wait()
	return slices.DeleteFunc(found, func(info *client.LockInfo) bool { return info == nil }), cmp.Or(errs...)
}

// queueOf joins the waits of this moment with those that have ended in vain. b may be nil.
func queueOf(info *client.LockInfo, b *pb.Blockage, now time.Time) queue {
	q, since := queue{LockInfo: info}, now
	if contenders(info) > 0 {
		for _, w := range info.WaitersInfo {
			if !isStandby(info, w) {
				q.longestWait = max(q.longestWait, now.Sub(w.EnqueuedAt))
			}
		}
		since = now.Add(-q.longestWait)
		if granted := lastProgress(info); granted.After(since) {
			since, q.moves = granted, true
		}
		q.blocked = now.Sub(since)
	}
	// The oldest grant may be another share by now, which has also kept these callers waiting.
	isToBlame := b != nil && (b.Token == info.Version || info.AcquiredAt.Before(b.Until.AsTime()))
	if isToBlame {
		until := b.Until.AsTime()
		if contenders(info) > 0 {
			until = now
		}
		q.blocked = max(q.blocked, min(until.Sub(b.Since.AsTime()), until.Sub(info.AcquiredAt)))
		q.gaveUp, q.callers = b.GaveUp, b.Callers
	}
	return q
}

// lastProgress is the last grant that a waiter could have got. Readers that pass do not help a writer.
func lastProgress(info *client.LockInfo) time.Time {
	if len(info.Holders) == 0 || slices.ContainsFunc(info.WaitersInfo, needsAll) {
		return info.AcquiredAt
	}
	return info.Holders[len(info.Holders)-1].AcquiredAt
}

func needsAll(w *client.WaiterInfo) bool { return w.Weight == w.Limit }

func hasStandbys(info *client.LockInfo) bool {
	return info.Metadata[input.LeadKey] != "" || grouprecord.IsRecord(info)
}

// contenders counts the waiters that are no standbys.
func contenders(info *client.LockInfo) int32 {
	if !hasStandbys(info) {
		return info.WaiterCount
	}
	var n int32
	for _, w := range info.WaitersInfo {
		if w.NoStandby {
			n++
		}
	}
	return n
}

func isStandby(info *client.LockInfo, w *client.WaiterInfo) bool {
	return hasStandbys(info) && !w.NoStandby
}

// stuckWaits describes the stuck locks that have waiters now, as the history will once those have given up.
func (all *queues) stuckWaits(now time.Time) (waits []*pb.Blockage) {
	for i := range all.worstFirst[:min(len(all.worstFirst), maxLookUps)] {
		if q := &all.worstFirst[i]; q.isStuck() && contenders(q.LockInfo) > 0 {
			waits = append(waits, &pb.Blockage{
				LockId: q.LockID, Token: q.Version, GaveUp: q.gaveUp, Callers: q.callers, Since: timestamppb.New(now.Add(-q.blocked)), Until: timestamppb.New(now),
			})
		}
	}
	return waits
}
