package testcluster_test

import (
	"strings"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
)

// The first lock of a lab is taken by readers, holders of permits and writers. The
// others are only held alone, so that the history checks them by the plain rules.

func (w *worker) sharedLock() string { return w.lab.lock(0) }

// drawShare makes most requests for the shared lock ask for a share.
func (w *worker) drawShare(req *client.AcquireRequest) {
	req.Weight, req.Limit = 0, 0
	if !strings.HasPrefix(req.LockID, "lock0-") {
		return
	}
	switch w.dice.IntN(6) {
	case 0:
	case 1, 2:
		req.Weight, req.Limit = 1, client.Unlimited
	default:
		req.Weight, req.Limit = 1+w.dice.Int32N(2), 3+w.dice.Int32N(2)
	}
}

// read lets three readers work under the shared lock.
func (w *worker) read() bool { return w.together(3, client.Shared()) }

// semaphore lets four holders work under two permits.
func (w *worker) semaphore() bool { return w.together(4, client.Permits(1, 2)) }

// together takes n shares at once, each at some desk. It reports whether one of them was
// held beside an older one.
func (w *worker) together(n int, share client.HoldOption) bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	lock, beside := w.sharedLock(), make(chan bool, n)
	var calls sync.WaitGroup
	for range n {
		d, ttl, stay := w.other(), w.leaseTTL(), w.upTo(300*time.Millisecond)
		calls.Go(func() {
			held, err := client.Hold(ctx, d, lock, share, client.WithTTL(ttl))
			if err != nil {
				return
			}
			if held.Lock().Floor < held.Token() {
				beside <- true
			}
			w.lab.stayShared(held, d, stay)
			_ = held.Release(ctx) // the history has the result
		})
	}
	calls.Wait()
	return len(beside) > 0
}

// stayShared works under a share for a while, then writes to what the lock protects.
func (l *lab) stayShared(held *client.Held, d *desk, stay time.Duration) {
	grant := held.Lock()
	defer l.holders.enter(held.Context(), d, grant.LockID, grant.Version)()
	pause(held.Context(), stay)
	_ = l.record.WriteShared(grant.LockID, grant.Version, grant.Floor, func() error { // the history has the result
		return l.guard.Admit(grant.LockID, grant.Version, grant.Floor)
	})
}
