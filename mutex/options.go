package mutex

import (
	"fmt"
	"maps"
	"time"

	"github.com/raftlock/raftlock/client"
)

// MaxKept is how many idle names a Set keeps. Beyond that, a caller that leaves releases the one that is idle longest.
const MaxKept = 1000

// Option adjusts a Set. If one makes no sense, each call fails with client.ErrInvalidArgument.
type Option func(*options)

type options struct {
	ttl, turn           time.Duration
	keep, maxHold, wait time.Duration // 0 is none
	metadata            map[string]string
	bad                 error
}

// Keep lets a grant stay for up to d after its last use. The next caller of the same Set then
// makes no call. It only checks the lease by the clock, as client.Held.Err does.
//
// A grant is passed on only if its last user has succeeded with a live context. After an error,
// a panic or a cancellation, the next caller gets a new token, so late writes are fenced.
//
// If another process waits, an idle grant is released at once, and a busy one after its turn:
// see WithTurn. If it was used only once, its name is not kept for the next second.
//
// Keeping has prices:
//   - Callers in a row share a token. So finish your writes before you return nil.
//   - client.NoWait sees a kept lock as held. TryLock asks it back.
//   - A killed process blocks all its kept names for a TTL.
//
// Under a policy, give the permission "look". A Set without it hears of no waiter, and so
// releases each grant after a second.
func Keep(d time.Duration) Option {
	return func(o *options) { o.keep = o.positive("keep", d) }
}

// WithTurn sets how long after a kept grant its callers may go on while another process waits.
// The default is 10 ms. The caller that is inside at that time is not interrupted.
func WithTurn(d time.Duration) Option {
	return func(o *options) { o.turn = o.positive("turn", d) }
}

// WithWait limits how long a caller waits for a name, but not its work. The default is to wait until
// the caller's context ends. After d the error is client.ErrTimeout. If somebody uses the name, it is
// also client.ErrLockHeld.
func WithWait(d time.Duration) Option {
	return func(o *options) { o.wait = o.positive("wait", d) }
}

// WithTTL is client.WithTTL for each lock. The default is 30 s.
func WithTTL(ttl time.Duration) Option {
	return func(o *options) { o.ttl = o.positive("ttl", ttl) }
}

// WithMetadata is client.WithMetadata for each lock.
func WithMetadata(metadata map[string]string) Option {
	return func(o *options) { o.metadata = maps.Clone(metadata) }
}

// WithMaxHold limits each use of a lock, however old its grant is. After d, the holder's context
// ends with a cause around client.ErrMaxHold and client.ErrLockLost.
//
// If the holder ignores that, other processes get the lock one TTL later. The callers of this Set
// still wait until it has left.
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
