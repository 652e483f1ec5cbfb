package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/owned"
)

// And acquires additional locks in the same call. The call gets all of the locks or none.
//
//	err := client.Do(ctx, c, "account/17", transfer, client.And("account/42"))
//
// The call waits for its locks in name order, so two calls with And cannot deadlock, and none starves.
// Nested calls of [Hold] can deadlock, so give those a [WithWait]. Duplicate names are ignored. A set
// can have 100 000 locks. More cause [ErrInvalidArgument], and so does combining And with [Shared] or
// [Permits].
//
// Free locks are acquired up to 1 024 at a time, so a thousand take only a few round trips. If one of
// them is busy, the call releases those after it again, and waits. So it can hold a lock for a moment
// without getting the set, and a call with [NoWait] that comes just then finds that lock held. Two
// overlapping sets with NoWait can even both fail, unless their first name is the same. If the wait ends,
// the error names the lock that was busy.
//
// WithWait limits the total wait, and the other options apply to each lock. After a timeout, Hold
// takes up to 500 ms more to release the locks that it has acquired. If one lock expires while Hold
// waits for the next, Hold starts over within the remaining time. Without WithWait, or after a
// forced release, it returns [ErrLockLost] instead.
//
// If any lock is lost later, the work's context is cancelled. The other locks stay held until they
// are released.
func And(lockIDs ...string) HoldOption {
	lockIDs = owned.Slice(lockIDs)
	return func(o *holdOptions) { o.and = append(o.and, lockIDs...) }
}

const (
	// maxSet is how many locks one hold may have.
	maxSet = 100_000
	// maxCallsAtOnce bounds the calls that a set has under way. They fill one entry of the log, so
	// a renewal of another caller waits for no more than that.
	maxCallsAtOnce = 1024
	// narrowing divides that number each time that a limit of the cluster has refused a call.
	narrowing = 4
)

// holderSet has the leases of one hold, in the order of their names.
type holderSet []*holder

// startRelease releases in the background. The context that it returns ends with that.
func (s holderSet) startRelease(ctx context.Context) context.Context {
	releasing, done := context.WithCancel(context.Background())
	go func() {
		defer done()
		_ = afterWork(ctx, s[0].client, s.release) // it goes on after a failure
	}()
	return releasing
}

// of returns the lease of a lock, or nil if that is not in the set.
func (s holderSet) of(lockID string) *holder {
	i, found := slices.BinarySearchFunc(s, lockID, func(l *holder, id string) int { return cmp.Compare(l.lockID, id) })
	if !found {
		return nil
	}
	return s[i]
}

// token is the greatest token of the set: its last lock is granted last, and tokens grow over all locks.
func (s holderSet) token() int64 { return s[len(s)-1].version }

// lastLook spares the contexts of a set most of their looks at its leases. The zero value is ready.
type lastLook struct{ atomic.Pointer[validLook] }

// validLook says that no lease of a set runs out for a while, unless the machine sleeps.
type validLook struct {
	at    clock.Mark
	lasts time.Duration
}

// look ends the leases whose time is over. Those who asked for it with onEnd are told why. Any other end
// tells them at once.
func (s holderSet) look(last *lastLook) {
	if len(s) == 1 {
		_ = s[0].look()
		return
	}
	now := s[0].clock.Mark()
	if l := last.Load(); l != nil && now.SleptSince(l.at) == 0 && now.Time().Sub(l.at.Time()) < l.lasts {
		return
	}
	least := time.Duration(math.MaxInt64)
	for _, l := range s {
		if left := l.left(); l.look() == nil {
			least = min(least, left)
		}
	}
	last.Store(&validLook{now, least / 2}) // on a busy host, the margin of a lease can still grow
}

// loss returns how a lock of the set was lost, nil if none was.
func (s holderSet) loss() error {
	for _, l := range s {
		if loss := l.loss(); loss != nil {
			return loss
		}
	}
	return nil
}

// release ends the leases and gives their grants back; see holder.release.
func (s holderSet) release(ctx context.Context) error {
	for _, l := range s {
		l.end(errReleased) // first: ctx may be that of the work, and end with a lease
	}
	if ctx.Err() != nil {
		return afterWork(ctx, s[0].client, s.releaseWithin)
	}
	return s.releaseWithin(ctx)
}

func (s holderSet) releaseWithin(ctx context.Context) error {
	if len(s) == 1 {
		return s[0].releaseWithin(ctx)
	}
	left, err := s.releaseEach(ctx, (*holder).releaseOnce)
	if len(left) > 0 {
		s.discard(ctx, false)
	}
	return err
}

// each makes one call for each lease, many at a time, and returns the first error. The set itself may
// exceed a limit of the cluster. So calls that meet one are repeated, fewer at a time.
func (s holderSet) each(ctx context.Context, call func(*holder) error) (failed error) {
	for width := maxCallsAtOnce; len(s) > 0; width /= narrowing {
		mayRepeat := width > 1 && (len(s) > 1 || width < maxCallsAtOnce)
		var limited holderSet
		for i, err := range atOnce(len(s), width, func(i int) error { return call(s[i]) }) {
			if mayRepeat && errors.Is(err, ErrRateLimit) && ctx.Err() == nil {
				limited = append(limited, s[i])
			} else {
				failed = cmp.Or(failed, err)
			}
		}
		if s = limited; len(s) > 0 {
			s[0].clock.Sleep(ctx, holdPause)
		}
	}
	return failed
}

// atOnce makes n calls, up to width at a time, and returns their errors.
// If one panics or calls runtime.Goexit, as a wrapper of the client may, atOnce does the same after the others.
func atOnce(n, width int, call func(i int) error) []error {
	if n == 1 {
		return []error{call(0)}
	}
	errs := make([]error, n)
	var next atomic.Int64
	var broke atomic.Pointer[any]
	var workers sync.WaitGroup
	for range min(n, width) {
		workers.Go(func() {
			returned := false
			defer func() {
				if !returned {
					broke.Store(new(recover()))
				}
			}()
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				errs[i] = call(i)
			}
			returned = true
		})
	}
	workers.Wait()
	switch p := broke.Load(); {
	case p != nil && *p != nil:
		panic(*p)
	case p != nil:
		runtime.Goexit()
	}
	return errs
}

// onEnd has end called when any lock of the set ends.
func (s holderSet) onEnd(end context.CancelCauseFunc) {
	for _, l := range s {
		l.onEnd(end)
	}
}

// limit ends all leases after d, unless that is 0.
func (s holderSet) limit(d time.Duration) {
	if d == 0 {
		return
	}
	for _, l := range s {
		alarm := l.clock.Agenda().Alarm(func() { l.end(fmt.Errorf("%w: %w, %v", ErrLockLost, ErrMaxHold, d)) })
		alarm.Set(d)
		l.onEnd(func(error) { alarm.Stop() })
	}
}
