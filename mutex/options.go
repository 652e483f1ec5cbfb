package mutex

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/owned"
)

// MaxKept is the maximum number of idle locks that a [Set] keeps. Beyond that, the next caller to
// finish releases the least recently used one.
const MaxKept = 1000

// Option configures a [Set]. If an option is invalid, every attempt to lock fails with
// [client.ErrInvalidArgument].
type Option func(*options)

type options struct {
	ttl, turn           time.Duration
	keep, maxHold, wait time.Duration // 0 is none
	metadata            map[string]string
	bad                 error
}

// Keep caches a grant for up to d after its last use. The next caller of the same [Set] then does
// not contact the cluster. It only checks the lease against the local clock, as [client.Held.Err]
// does.
//
// A grant is reused only if its last caller succeeded, and that caller's context had not ended.
// After an error, a panic or a cancellation, the next caller gets a new fencing token, so late
// writes are rejected.
//
// If another process waits for the lock, an idle grant is released immediately. A busy grant
// admits no more callers once it is older than the time set by [WithTurn], and is released when its
// current caller finishes. If the grant was used only once, the Set stops caching that
// lock for one second.
//
// Keep has these trade-offs:
//
//   - Consecutive callers share a fencing token, so finish your writes before you return nil.
//   - A call with [client.NoWait] sees a kept lock as held. Only [Set.TryLock] asks for its
//     release.
//   - A crashed process blocks all of its kept locks for one TTL.
//   - A forced release is noticed only at the next renewal.
//
// Under a policy, the Set needs the "look" permission to learn of waiters. Without it, each grant
// is released after a second.
func Keep(d time.Duration) Option {
	return func(o *options) { o.keep = o.positive("keep", d) }
}

// WithTurn sets this process's time slice under [Keep]. If another process is waiting, the Set
// admits no more callers once the grant is d old. The current caller is not interrupted. The
// default is 10 ms.
func WithTurn(d time.Duration) Option {
	return func(o *options) { o.turn = o.positive("turn", d) }
}

// WithWait limits how long a caller waits for a lock. It does not limit the work. By default, a
// caller waits until its context ends, also in an outage. After d, the error wraps [client.ErrTimeout], and also
// [client.ErrLockHeld] if the lock is in use.
func WithWait(d time.Duration) Option {
	return func(o *options) { o.wait = o.positive("wait", d) }
}

// WithTTL sets the TTL of each lock; see [client.WithTTL], also for the default.
func WithTTL(ttl time.Duration) Option {
	return func(o *options) { o.ttl = o.positive("ttl", ttl) }
}

// WithMetadata attaches key-value pairs to each lock; see [client.WithMetadata].
func WithMetadata(metadata map[string]string) Option {
	metadata = owned.Map(metadata)
	return func(o *options) { o.metadata = metadata }
}

// WithMaxHold limits how long each caller may hold a lock, regardless of the age of a kept grant.
// After d, the caller's context is cancelled with a cause that wraps [client.ErrMaxHold] and
// [client.ErrLockLost].
//
// If the caller ignores its context, other processes get the lock one TTL later. Other callers of
// this Set still wait until it finishes.
func WithMaxHold(d time.Duration) Option {
	return func(o *options) { o.maxHold = o.positive("max_hold", d) }
}

func (o *options) positive(field string, d time.Duration) time.Duration {
	if d <= 0 {
		o.bad = badArgument(field, d, "must be positive")
	}
	return d
}

func badArgument(field string, value any, why string) error {
	return fmt.Errorf("mutex: %w: %w", client.ErrInvalidArgument, client.NewValidationError(field, value, why))
}
