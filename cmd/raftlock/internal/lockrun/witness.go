package lockrun

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/poll"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/internal/call/callctx"
)

// witness is a client that notes, in the time that all processes of the machine
// share, until when each answered call lets its holder go on. Of several locks,
// the one that ends first counts.
type witness struct {
	client.Client
	ttl     time.Duration
	reserve time.Duration // the watchdog sends SIGTERM this long before an end; set before the first call
	granted atomic.Int64  // the default TTL of the last grant, or 0

	mu     sync.Mutex
	locks  map[string]supervise.Instant     // the end of each; 0 until it is granted
	ends   chan supervise.Instant           // has the newest that was not taken; never closed
	failed map[string]error                 // the last renewal of each lock; nil if it succeeded
	grants map[string]client.ReleaseRequest // for each grant that is not known to be over
	kept   map[string]error                 // why the release of such a grant has failed
	taken  map[string]bool                  // that release was refused before the end of the grant
	risks  map[client.ReleaseRequest]int    // how many such releases are under way, or may have been applied

	releasing time.Time // when the first release since the last grant began; zero if none has
}

func newWitness(c client.Client, ttl time.Duration, locks ...string) *witness {
	w := &witness{
		Client: c, ttl: ttl, locks: map[string]supervise.Instant{}, ends: make(chan supervise.Instant, 1),
		failed: map[string]error{}, grants: map[string]client.ReleaseRequest{}, kept: map[string]error{},
		taken: map[string]bool{}, risks: map[client.ReleaseRequest]int{},
	}
	for _, name := range locks {
		w.locks[name] = 0
	}
	return w
}

// first is the end that came with the grant, or with a renewal since: of a grant
// that was waited for while the machine slept, only that tells.
func (w *witness) first() supervise.Instant {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.earliest()
}

func (w *witness) earliest() supervise.Instant {
	return slices.Min(slices.Collect(maps.Values(w.locks)))
}

// has reports whether a lock was granted.
func (w *witness) has(lock string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.locks[lock] != 0
}

// holds reports whether this process has got a grant, and not released it.
func (w *witness) holds(lock string, token int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.grants[lock].Version == token
}

// Acquire implements client.RaftLockClient.
func (w *witness) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	ends := w.clock()
	res, err := w.Client.Acquire(ctx, req)
	if err == nil && res.Acquired && res.Lock != nil {
		if opts := callctx.OptionsOf(ctx); opts.IsDefaultTTL(req.TTL) {
			w.granted.Store(int64(opts.Report.TTL(req.TTL)))
		}
		w.note(req.LockID, ends(res.Lock))
		w.shorten(req.LockID, res.Lock)
		w.mu.Lock()
		defer w.mu.Unlock()
		if _, needed := w.locks[req.LockID]; needed {
			w.grants[req.LockID] = client.ReleaseRequest{LockID: req.LockID, ClientID: req.ClientID, Version: res.Lock.Version}
			w.releasing = time.Time{}
			// cron takes grant after grant, and releases records in between.
			maps.DeleteFunc(w.risks, func(r client.ReleaseRequest, _ int) bool { return w.grants[r.LockID].Version != r.Version })
			maps.DeleteFunc(w.failed, func(lock string, _ error) bool { return lock == req.LockID || w.locks[lock] == 0 })
		}
	}
	return res, err
}

// Release implements client.RaftLockClient.
func (w *witness) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	w.mu.Lock()
	w.risks[*req]++
	if w.releasing.IsZero() && w.grants[req.LockID].Version == req.Version {
		w.releasing = time.Now()
	}
	w.mu.Unlock()
	res, err := w.Client.Release(ctx, req)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.grants[req.LockID].Version == req.Version {
		failure := err
		if !errors.Is(err, client.ErrOutcomeUnknown) {
			w.risks[*req]--
			if w.risks[*req] > 0 && grantIsOver(err) {
				failure = nil // another release may have freed the lock
			}
		}
		w.taken[req.LockID] = grantIsOver(failure) && supervise.Now() < w.locks[req.LockID]
		if w.kept[req.LockID] = failure; failure == nil || grantIsOver(failure) {
			delete(w.grants, req.LockID)
			delete(w.kept, req.LockID)
		}
	}
	return res, err
}

// firstRelease is when the release of the newest grants began. It is zero if it has not.
func (w *witness) firstRelease() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.releasing
}

// takenAway reports whether the release of a lock has shown that somebody took it away.
// A refusal after the lock's end does not show that: the lock may have expired.
func (w *witness) takenAway() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Contains(slices.Collect(maps.Values(w.taken)), true)
}

// whyNotReleased has the errors of the last release of each lock that may still be held, or nil.
func (w *witness) whyNotReleased() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return errors.Join(slices.Collect(maps.Values(w.kept))...)
}

// awaitReleases waits while an outage or a rate limit makes a release fail. The hold repeats that
// in the background, and the exit would cut it off. A release that has timed out has had its time.
func (w *witness) awaitReleases(ctx context.Context) {
	_ = poll.Until(ctx, func() bool { // otherwise the lock ends with its TTL
		err := w.whyNotReleased()
		repeated := isOutage(err) || errors.Is(err, client.ErrRateLimit)
		return !repeated || errors.Is(err, client.ErrTimeout)
	})
}

// releaseAll releases the grants that are left. No command may run under them.
func (w *witness) releaseAll(ctx context.Context) {
	var calls sync.WaitGroup
	w.mu.Lock()
	for _, req := range w.grants {
		calls.Go(func() { _, _ = w.Release(ctx, &req) }) // whyNotReleased has the error
	}
	w.mu.Unlock()
	calls.Wait()
}

// shorten lets a grant end, for the hold, when the watchdog would end the command. So the hold
// renews in time for the watchdog, and starts no command under a grant that is nearly over.
func (w *witness) shorten(name string, lock *client.Lock) {
	reserve := w.reserve
	if ttl := w.loweredTTL(); ttl != 0 {
		reserve = defaultGrace(ttl) + guardOf(ttl)
	}
	if w.has(name) {
		lock.ExpiresAt = lock.ExpiresAt.Add(-reserve)
	}
}

// loweredTTL is the TTL of the last grant if the cluster has lowered the default, and otherwise 0.
func (w *witness) loweredTTL() time.Duration {
	if ttl := time.Duration(w.granted.Load()); ttl < w.ttl {
		return ttl
	}
	return 0
}

// grantIsOver reports whether a renewal or a release was refused because its grant is over.
func grantIsOver(err error) bool {
	return errors.Is(err, client.ErrNotLockOwner) || errors.Is(err, client.ErrVersionMismatch) || errors.Is(err, client.ErrLockNotFound)
}

// Renew implements client.RaftLockClient.
func (w *witness) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	ends := w.clock()
	res, err := w.Client.Renew(ctx, req)
	if err == nil && res.Renewed && res.Lock != nil {
		w.note(req.LockID, ends(res.Lock))
		w.shorten(req.LockID, res.Lock)
	}
	if !errors.Is(ctx.Err(), context.Canceled) { // the hold is over: that explains nothing
		w.mu.Lock()
		defer w.mu.Unlock()
		w.failed[req.LockID] = err
	}
	return res, err
}

// refusal is the error of a renewal that has found one of the locks lost, or nil.
func (w *witness) refusal() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for lock := range w.locks {
		if grantIsOver(w.failed[lock]) {
			return w.failed[lock]
		}
	}
	return nil
}

// whyNotRenewed is the error of the last renewal, in brackets. It is empty if none failed.
func (w *witness) whyNotRenewed() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, lock := range slices.Sorted(maps.Keys(w.locks)) {
		if err := w.failed[lock]; err != nil {
			return " (" + connect.Reason(err) + ")"
		}
	}
	return ""
}

// clock is taken before a call, and then turns the end of a grant, which is in
// this process's own time, into the time that is shared. The two run apart while
// the machine is suspended; counting from before the call, such a span makes an
// end earlier, never later.
func (w *witness) clock() (ends func(*client.Lock) supervise.Instant) {
	shared, own := supervise.Now(), time.Now()
	return func(lock *client.Lock) supervise.Instant {
		return shared.Add(lock.ExpiresAt.Sub(own)).Add(-margin(cmp.Or(w.loweredTTL(), w.ttl)))
	}
}

// margin is by how much a holder stops before the end in the cluster's table:
// that of client.Hold, for a grant that has its whole time before it.
func margin(ttl time.Duration) time.Duration {
	return min(max(ttl/100, 50*time.Millisecond), ttl/2)
}

// note leaves an end to be taken. A supervisor that does not take them, as one
// that has ended, does not keep renewals from being answered.
func (w *witness) note(lock string, end supervise.Instant) {
	w.mu.Lock()
	defer w.mu.Unlock()
	older, needed := w.locks[lock]
	if !needed {
		return
	}
	w.locks[lock] = max(end, older)
	select {
	case <-w.ends:
	default:
	}
	w.ends <- w.earliest() // there is room: only this method sends
}
