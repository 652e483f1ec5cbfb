package testcluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
)

// The workloads of the simulation that use And, Lead, Once and Watch.

// These come behind the locks that all workloads use, and the one of enqueue.
const (
	leaderLock = labLocks + 1 + iota
	jobLock
)

// tokenNotes is a desk that notes the token of each lock that it is granted.
type tokenNotes struct {
	*desk
	tokens map[string]int64
}

func (n tokenNotes) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	res, err := n.desk.Acquire(ctx, req)
	if err == nil && res.Acquired {
		n.tokens[req.LockID] = res.Lock.Version
	}
	return res, err
}

// set works under two locks, and writes to both resources with the token of the set.
func (w *worker) set() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	one, two, notes := w.lock(), w.lock(), tokenNotes{w.desk, map[string]int64{}}
	err := client.Do(ctx, notes, one, func(ctx context.Context, token int64) error {
		for _, lock := range []string{one, two} {
			defer w.lab.holders.enter(ctx, w.desk, lock, notes.tokens[lock])()
			defer w.write(lock, token)
		}
		pause(ctx, w.upTo(200*time.Millisecond))
		return nil
	}, client.And(two), client.WithTTL(w.leaseTTL()))
	return err == nil && one != two
}

// lead leads until it has had one term without a loss.
func (w *worker) lead() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	lock := w.lab.lock(leaderLock)
	return client.Lead(ctx, w.desk, lock, func(ctx context.Context, token int64) error {
		w.stay(ctx, lock, token)
		return nil
	}, client.WithTTL(w.leaseTTL())) == nil
}

// job runs a scheduled job that often fails. Its period is longer than the simulation.
func (w *worker) job() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	name, jobs := w.lab.lock(jobLock), &w.lab.jobs
	var work context.Context
	ran, err := client.Once(ctx, w.desk, name, time.Hour, func(ctx context.Context, token int64) error {
		work = ctx
		if _, recorded := jobs.recorded.Load(name); recorded && ctx.Err() == nil {
			w.lab.t.Errorf("%s runs the job %s again, after its success was recorded", w.name, name)
		}
		w.stay(ctx, name, token)
		if w.dice.IntN(2) == 0 {
			return fmt.Errorf("the job %s has failed", name)
		}
		if ctx.Err() == nil {
			jobs.succeeded.Store(name, true)
		}
		return nil
	}, client.WithTTL(w.leaseTTL()))
	if err != nil {
		return false
	}
	if _, succeeded := jobs.succeeded.Load(name); !succeeded {
		w.lab.t.Errorf("%s is told that the job %s is done, and it has never succeeded", w.name, name)
	}
	if ran && errors.Is(context.Cause(work), client.ErrNotLockOwner) { // released, not lost
		jobs.recorded.Store(name, true)
	}
	return ran
}

// jobLog has the names of the jobs that have succeeded, and of those whose success was
// recorded before their lock ended.
type jobLog struct{ succeeded, recorded sync.Map }

// watch follows locks for a while. None may go back to an older state.
func (w *worker) watch() bool {
	ctx, done := w.limit(time.Second)
	defer done()
	pattern := []string{w.lock(), "lock0-*", "*"}[w.dice.IntN(3)]
	last, changed := map[string]*client.LockInfo{}, false
	for lock, err := range client.Watch(ctx, w.desk, pattern) {
		if err != nil {
			continue
		}
		if old := last[lock.LockID]; old != nil {
			changed = true
			if lock.Version < old.Version || lock.Version == old.Version && old.OwnerID == "" && lock.OwnerID != "" {
				w.lab.t.Errorf("%s watches %q, and is told %+v after %+v", w.name, pattern, lock, old)
			}
		}
		last[lock.LockID] = lock
	}
	return changed
}

// changes lists all locks twice, at any members, and then asks for the changes since the
// first list. Each lock that differs between the lists must be among them.
func (w *worker) changes() bool {
	ctx, done := w.limit(2 * time.Second)
	defer done()
	filter := &client.LockFilter{LockIDPattern: "lock*"}
	first, err := w.other().GetLocks(ctx, &client.GetLocksRequest{Filter: filter})
	if err != nil {
		return false
	}
	w.pause(300 * time.Millisecond)
	second, err := w.other().GetLocks(ctx, &client.GetLocksRequest{Filter: filter})
	if err != nil {
		return false
	}
	changes, err := w.other().GetLocks(ctx, &client.GetLocksRequest{Filter: filter, After: first.Revision, Wait: 100 * time.Millisecond})
	if err != nil {
		return false
	}
	if second.Revision < first.Revision || changes.Revision < second.Revision {
		w.lab.t.Errorf("%s is told the revisions %d, %d, %d", w.name, first.Revision, second.Revision, changes.Revision)
	}
	if changes.Since == 0 {
		return false
	}
	before, told := grantsIn(first), grantsIn(changes)
	for id, grant := range grantsIn(second) {
		if _, ok := told[id]; grant != before[id] && (!ok || first.Revision == second.Revision) {
			w.lab.t.Errorf("%s was %q at revision %d and %q at %d; the changes until %d are %v",
				id, before[id], first.Revision, grant, second.Revision, changes.Revision, told)
		}
	}
	return len(told) > 0
}

func grantsIn(list *client.GetLocksResult) map[string]string {
	grants := map[string]string{}
	for _, lock := range list.Locks {
		grants[lock.LockID] = fmt.Sprint(lock.Version, " ", lock.OwnerID)
	}
	return grants
}
