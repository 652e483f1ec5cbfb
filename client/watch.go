package client

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/retry"
)

const (
	// watchWait is how long one call of Watch waits for a change. An answer that has not
	// come watchPatience later counts as lost.
	watchWait     = 10 * time.Second
	watchPatience = 5 * time.Second
	// watchInterval is the least time between two calls: each costs the member a read.
	watchInterval = 20 * time.Millisecond
	// pollInterval is that time for members of an older build, which do not wait.
	pollInterval = time.Second
)

// Watch yields all locks whose names match the pattern, and then each one that is granted
// or freed. In the pattern, * is any run of characters and ? is one.
//
//	for leader, err := range client.Watch(ctx, c, "scheduler") {
//		if err != nil {
//			log.Print("the leader may have changed: ", err)
//			continue
//		}
//		proxy.SetTarget(leader.Metadata["address"]) // "" while nobody leads
//	}
//
// A free lock has no OwnerID. A name without * and ? comes at once, as a free lock if nobody
// has taken it. Renewals and waiters are not reported. Quick changes may come as one, and a
// state may come twice. A lock never goes back to an older state.
//
// If your permissions change, locks that you may no longer see come as free, and the new ones
// come too. That can take about 10 s.
//
// A shared lock comes whenever one of its holders comes or goes, with its HolderCount.
//
// An error comes with a nil lock. It means that what you know may be out of date. The loop
// can go on: when the cluster answers again, all locks come again. The loop ends with ctx,
// or after an error that would repeat, such as ErrClientClosed.
//
// What Watch yields is already in the past. Do not use it to decide who may write.
func Watch(ctx context.Context, c RaftLockClient, pattern string) iter.Seq2[*LockInfo, error] {
	return func(yield func(*LockInfo, error) bool) {
		if c == nil {
			yield(nil, badArgument("Watch", "client", nil, "must not be nil"))
			return
		}
		w := &watcher{client: c, clock: clock.Of(c), pattern: pattern, known: map[string]lockState{}, stale: true}
		w.run(ctx, yield)
	}
}

// watcher is one loop over Watch.
type watcher struct {
	client  RaftLockClient
	clock   clock.Clock
	pattern string

	revision int64                // of the last answer; 0 asks for all locks
	scope    int64                // of the last list of all locks
	known    map[string]lockState // what the loop was told last; free locks may be missing
	stale    bool                 // the loop is to be told all locks, also those that it knows
	failures int                  // in a row
	notice   callctx.CloseNotice
}

// lockState is what a change of a lock changes.
type lockState struct {
	version int64
	held    bool
	holders int32
	// modified is set if the lock has several holders. They can change while the first stays.
	modified int64
}

func stateOf(lock *LockInfo) lockState {
	state := lockState{version: lock.Version, held: lock.OwnerID != "", holders: lock.HolderCount}
	if lock.HolderCount > 1 {
		state.modified = lock.LastModifiedAt.UnixMicro()
	}
	return state
}

func (w *watcher) run(ctx context.Context, yield func(*LockInfo, error) bool) {
	for ctx.Err() == nil {
		if !w.round(ctx, yield) {
			return
		}
	}
}

// round makes one call, yields what it tells, and pauses. It reports whether the loop goes on.
func (w *watcher) round(ctx context.Context, yield func(*LockInfo, error) bool) bool {
	asked := w.clock.Now()
	locks, err := w.next(callctx.Options{Notice: &w.notice}.In(ctx))
	if err != nil {
		if ctx.Err() != nil || !yield(nil, err) || isPermanent(err) {
			return false
		}
		w.revision, w.stale = 0, true
		w.notice.Sleep(ctx, w.clock, retry.Backoff(w.failures))
		w.failures++
		return true
	}
	w.failures = 0
	for _, lock := range locks {
		if ctx.Err() != nil || !yield(lock, nil) {
			return false
		}
	}
	w.notice.Sleep(ctx, w.clock, w.interval()-w.clock.Now().Sub(asked))
	return true
}

// interval is the least time between two calls.
func (w *watcher) interval() time.Duration {
	if w.revision == 0 {
		return pollInterval
	}
	return watchInterval
}

// next makes one call, and returns the locks to yield.
func (w *watcher) next(ctx context.Context) ([]*LockInfo, error) {
	req := &GetLocksRequest{Filter: &LockFilter{LockIDPattern: w.pattern}}
	if w.revision != 0 {
		req.After, req.Wait = w.revision, watchWait
	}
	if !w.stale { // no limit at the start or after an error: the caller relies on no earlier state
		limited, cancel := w.clock.WithTimeout(ctx, watchWait+watchPatience-w.interval())
		defer cancel()
		ctx = limited
	}
	res, err := w.client.GetLocks(ctx, req)
	if err != nil {
		return nil, err
	}
	if res == nil { // from another implementation of the interface
		res = &GetLocksResult{}
	}
	w.revision = res.Revision
	locks := slices.DeleteFunc(slices.Clone(res.Locks), func(l *LockInfo) bool { return l == nil })
	if res.Since == 0 {
		w.scope = res.Scope
		return w.replace(locks), nil
	}
	if res.Scope != w.scope { // the caller may now see other locks
		w.revision = 0
	}
	for _, lock := range locks {
		w.known[lock.LockID] = stateOf(lock)
		if lock.OwnerID == "" && !w.isName() {
			delete(w.known, lock.LockID)
		}
	}
	return locks, nil
}

// isName reports whether the pattern is the name of one lock.
func (w *watcher) isName() bool { return w.pattern != "" && !strings.ContainsAny(w.pattern, "*?") }

// replace takes in a list of all locks, and returns those that are news to the loop.
func (w *watcher) replace(all []*LockInfo) (news []*LockInfo) {
	if w.isName() && len(all) == 0 {
		all = []*LockInfo{{LockID: w.pattern, Version: w.known[w.pattern].version}}
	}
	missing := w.known
	w.known = make(map[string]lockState, len(all))
	for _, lock := range all {
		w.known[lock.LockID] = stateOf(lock)
		if before, ok := missing[lock.LockID]; w.stale || !ok || before != stateOf(lock) {
			news = append(news, lock)
		}
		delete(missing, lock.LockID)
	}
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		if missing[id].held { // it was freed, and the cluster has forgotten it
			news = append(news, &LockInfo{LockID: id, Version: missing[id].version})
		}
	}
	w.stale = false
	return news
}
