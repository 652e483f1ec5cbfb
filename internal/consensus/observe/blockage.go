package observe

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

const (
	// blockageGap is how long a blockage lasts after a waiter has given up.
	blockageGap      = minuteLong
	trackedBlockages = 2048
	namedCallers     = 3
)

// blockages has the grants behind which waiters keep giving up. The table forgets such waiters, so a
// queue alone cannot show that a lock is stuck. Times are the leaders' wall clocks in µs.
type blockages struct {
	byLock  map[string]*blockage
	sweptAt int64
}

type blockage struct {
	token        int64 // of the lock's oldest grant
	since, until int64
	gaveUp       int64
	exclusive    bool     // a waiter has needed the whole lock
	callers      []string // the last ones that have given up, the latest first
	inherited    int64    // another member has counted the waits that ended until then
}

func (b *blockage) length() int64         { return b.until - b.since }
func (b *blockage) isOver(now int64) bool { return now-b.until > blockageGap }

// note does nothing for a grant or a release while no waiter has given up.
func (all *blockages) note(now int64, out *fsm.Outcome) {
	for i := range out.Waits {
		if w, event := &out.Waits[i], &out.Events[i]; event.Kind != fsm.Granted && event.Lock.Held() && !fsm.ExpectsStandbys(w.Metadata) {
			all.noteGivenUp(now, w, event)
		}
	}
	for i := 0; len(all.byLock) > 0 && i < len(out.Ends); i++ {
		all.noteEnd(&out.Ends[i])
	}
}

// noteEnd also ends the blockage of a semaphore whose other permits move. Readers that pass do not help a writer,
// and nor does the end of one share among several.
func (all *blockages) noteEnd(end *fsm.End) {
	if b := all.byLock[end.Lock]; b != nil && (!end.OthersHold || !b.exclusive) {
		delete(all.byLock, end.Lock)
	}
}

func (all *blockages) noteGivenUp(now int64, w *fsm.Wait, event *fsm.Event) {
	lock := &event.Lock
	began := max(now-w.Waited, lock.Acquired)
	b := all.byLock[lock.ID]
	if b == nil && !all.makeRoom(now) || b != nil && now <= b.inherited {
		return
	}
	hasChangedHands := b != nil && b.token != lock.Version && lock.Acquired >= b.until
	if b == nil || hasChangedHands || b.isOver(began) {
		b = &blockage{token: lock.Version, since: began}
		all.byLock[lock.ID] = b
	}
	b.token, b.since, b.until = lock.Version, max(min(b.since, began), lock.Acquired), now
	b.gaveUp, b.exclusive = b.gaveUp+1, b.exclusive || w.Exclusive
	others := slices.DeleteFunc(b.callers, func(caller string) bool { return caller == event.ID.Client })
	b.callers = slices.Insert(others[:min(len(others), namedCallers-1)], 0, event.ID.Client)
}

// makeRoom drops only blockages that are over: a flood of new ones must not push out the longest.
func (all *blockages) makeRoom(now int64) bool {
	if all.byLock == nil {
		all.byLock = map[string]*blockage{}
	}
	if len(all.byLock) == trackedBlockages && micros(now-all.sweptAt).Abs() >= time.Second {
		all.sweptAt = now
		maps.DeleteFunc(all.byLock, func(_ string, b *blockage) bool { return b.isOver(now) })
	}
	return len(all.byLock) < trackedBlockages
}

// Blockages returns the longest of those that last, in descending order.
func (r *Recorder) Blockages() (list []*pb.Blockage) {
	now, h := r.clock.Now().UnixMicro(), &r.history
	h.Lock()
	defer h.Unlock()
	all := h.blockages.byLock
	locks := slices.DeleteFunc(slices.Collect(maps.Keys(all)), func(lock string) bool { return all[lock].isOver(now) })
	slices.SortFunc(locks, func(a, b string) int { return cmp.Or(cmp.Compare(all[b].length(), all[a].length()), cmp.Compare(a, b)) })
	for _, lock := range locks[:min(len(locks), diagnostics.MaxBlockages)] {
		b := all[lock]
		list = append(list, &pb.Blockage{
			LockId: lock, Token: b.token, GaveUp: b.gaveUp, Callers: slices.Clone(b.callers), Exclusive: b.exclusive,
			Since: timestamppb.New(time.UnixMicro(b.since)), Until: timestamppb.New(time.UnixMicro(b.until)),
		})
	}
	return list
}

// LongestBlockage is for how long one grant has made waiters give up, or 0.
func (r *Recorder) LongestBlockage() time.Duration {
	list := r.Blockages()
	if len(list) == 0 {
		return 0
	}
	return list[0].Until.AsTime().Sub(list[0].Since.AsTime())
}
