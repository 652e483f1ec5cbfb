package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/failure"
)

// HoldOption configures [Hold], [Do], [Lead] or [Once].
type HoldOption func(*holdOptions)

type holdOptions struct {
	// forWork: the hold is for one function, and is released after it. A Close expects that from before the grant is accepted, so it misses none.
	forWork bool

	ttl     time.Duration // 0 unless it was chosen; req has the default
	maxHold time.Duration // 0 is no limit
	req     AcquireRequest
	and     []string // the other locks of a set
	names   []string // all locks of a set, sorted; nil without And
	leads   bool     // Lead outlasts outages by itself, and warns in its own words
	bad     error    // the first option that makes no sense
	noTime  error    // of a wait that is not positive; it counts only while the context lives
}

// WithTTL sets how long the lock stays held after its last renewal, for example after a crash. The
// default is 30 s, or the cluster's Limits.DefaultTTL if that is lower. [Lead] has its own. By default, the
// cluster allows 100 ms to 31 days, and rejects other values with [ErrInvalidTTL].
//
// The lock is renewed at least three times per TTL. With a TTL of 2 s or more, a holder keeps the
// lock through an outage of up to a quarter of the TTL. This assumes that retries are enabled, and
// that a disk write takes less than a thirtieth of the TTL. A leader election counts as an outage,
// and takes longer on slow disks.
//
// If a firewall silently drops connections, or a member freezes behind a load balancer, the client
// reconnects after 2 s. A TTL of 10 s is enough to survive that.
//
// With a shorter TTL, or without retries, one stalled member can cause the loss of the lock. The
// holder's context is still cancelled before the lock expires.
func WithTTL(ttl time.Duration) HoldOption {
	return func(o *holdOptions) {
		if ttl <= 0 {
			o.refuse("ttl", ttl, "must be positive")
		}
		o.ttl = ttl
	}
}

// WithWait limits how long [Hold] tries to acquire the lock, up to 24 h. Until then, Hold keeps
// trying through outages, and starts over if a grant expires before Hold can return it. When the
// time is up, the error wraps [ErrTimeout], and also [ErrLockHeld] if another client holds the
// lock.
//
// Without WithWait, Hold waits in the queue until the context ends, even if all members are down.
// An outage then fails the call only if it has not reached the queue yet, or if your
// [RetryPolicy] gives up sooner than the default. In an embedded instance, the call also waits while that counts down
// to a takeover. With [And], a lock that the call has already acquired can expire during the outage.
//
// The wait for a held lock ends up to 250 ms early, so that the cluster's answer arrives in
// time. It ends earlier still if the leader's clock runs fast. The margin is at most a quarter of
// the wait. If the lock becomes free within it, the error still names the last holder. A call whose wait
// ends by a deadline still returns only at that deadline.
//
// If the work has a deadline, choose a wait well below it. Otherwise a busy lock goes to
// callers that have no time left for their work. A wait of zero or less is invalid. But if the
// context has ended, the call returns that context's error, so you can compute the wait from a deadline.
func WithWait(longest time.Duration) HoldOption {
	return func(o *holdOptions) {
		if longest <= 0 {
			o.noTime = badArgument("Hold", "wait", longest, "must be positive; use NoWait")
		}
		o.req.Wait, o.req.WaitTimeout = true, longest
	}
}

// NoWait makes [Hold] return [ErrLockHeld] instead of waiting if the lock is held. During an
// outage, the client still retries: for about 20 s if it is from [Dial], and for 30 s under embed.Run.
// Use a context deadline to fail sooner.
func NoWait() HoldOption {
	return func(o *holdOptions) { o.req.Wait, o.req.WaitTimeout = false, 0 }
}

// WithMaxHold limits how long the lock is held, so that hung work cannot block others forever.
// After d, renewals stop, and the work's context is cancelled with a cause that wraps [ErrMaxHold]
// and [ErrLockLost]. Time spent waiting for the lock does not count. [Lead] then queues again.
//
// The lock is released when the work returns. If the work ignores its context, the lock expires
// within one TTL, and another holder can run at the same time. So check the fencing token.
func WithMaxHold(d time.Duration) HoldOption {
	return func(o *holdOptions) {
		if d <= 0 {
			o.refuse("max_hold", d, "must be positive")
		}
		o.maxHold = d
	}
}

// WithPriority sets the priority in the lock's queue, from −1000 to 1000. The default is 0. Higher
// priorities are served first, and equal ones in order of arrival.
func WithPriority(priority int32) HoldOption {
	return func(o *holdOptions) { o.req.Priority = priority }
}

// WithMetadata attaches key-value pairs to the grant. Anyone who inspects the lock can read them.
func WithMetadata(metadata map[string]string) HoldOption {
	metadata = owned.Map(metadata)
	return func(o *holdOptions) { o.req.Metadata = metadata }
}

// WithClientID sets the holder's ClientID, which is otherwise generated. Holds with the same
// ClientID still exclude each other.
func WithClientID(id string) HoldOption {
	id = strings.Clone(id)
	return func(o *holdOptions) { o.req.ClientID = id }
}

func (o *holdOptions) refuse(field string, value any, message string) {
	if o.bad == nil {
		o.bad = badArgument("Hold", field, value, message)
	}
}

// Held is an acquired lock that is renewed in the background. It is safe for concurrent use.
type Held struct {
	lease *holder   // of the lock that Hold was called with
	set   holderSet // that one, and those of And
	ctx   workContext
}

// Hold acquires a lock, and renews it in the background until [Held.Release] is called. By default,
// it waits in the lock's queue.
//
//	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
//	defer cancel()
//	held, err := client.Hold(ctx, locks, "device-7") // the 5 s are only for getting the lock
//
// ctx limits only the wait. If you forget to call Release, the lock stays held until the program
// exits or closes its client. Prefer [Do] where possible.
//
// Use [Held.Context] for the work. It is cancelled before another holder can get the lock, even if
// the network is down. After a process freeze, the loss is detected by the next call of [Held.Err],
// or of the context's Done or Err. That cannot stop a write in flight. So pass [Held.Token] with
// every write, and make the receiver reject tokens lower than the highest it has seen.
//
// Locks are not reentrant. If ctx belongs to a hold of the same lock, a waiting call logs a
// warning, and its error says that the caller already holds the lock.
//
// The context of a hold does not end with ctx. Inside other work, such as a job or a leader, use [Held.Bind].
//
// Call Release before you close the client, which does not wait for a hold. A closed client cannot renew or release, so the lock is
// lost at its next renewal. If you wrap the client, follow the rules at [RaftLockClient].
//
// All holds of a client share one timer. With 64 or more holds, renewals are sent slightly early
// and in batches, which need only a few messages.
//
// If the cluster is overloaded, Hold first waits inside this process. If it times out there, the
// error also wraps [ErrOverloaded].
//
// Hold returns the errors of RaftLockClient.Acquire, or [ErrLockLost] if a grant is lost before
// Hold can return it; see [WithWait]. The error names the lock, and its holder if it was busy.
// After an error, there is nothing to release. After [ErrOutcomeUnknown], Hold withdraws its
// request, and a client from [Dial] keeps retrying that through an outage. If the withdrawal fails,
// any lock that the request acquired expires after its TTL.
func Hold(ctx context.Context, c RaftLockClient, lockID string, opts ...HoldOption) (*Held, error) {
	o, err := optionsOf(ctx, c, lockID, opts)
	if err != nil {
		return nil, err
	}
	return o.hold(ctx, context.WithoutCancel(ctx), c, clientenv.Clock(c).Now(), nil)
}

// optionsOf applies the options, checks them and fills in the defaults.
func optionsOf(ctx context.Context, c RaftLockClient, lockID string, opts []HoldOption) (*holdOptions, error) {
	o := &holdOptions{req: AcquireRequest{LockID: strings.Clone(lockID), TTL: defaultTTL, Wait: true}}
	for _, opt := range opts {
		opt(o)
	}
	if len(o.and) > 0 {
		o.names = append(slices.Clone(o.and), o.req.LockID)
		slices.Sort(o.names)
		o.names = slices.Compact(o.names)
	}
	switch {
	case o.bad != nil:
		return nil, o.bad
	case c == nil:
		return nil, badArgument("Hold", "client", nil, "must not be nil")
	case len(o.and) > 0 && o.req.Limit != 0:
		return nil, badArgument("Hold", "limit", o.req.Limit, "cannot be combined with And, which takes only exclusive locks")
	case len(o.names) > maxSet:
		return nil, badArgument("Hold", "locks", len(o.names), fmt.Sprintf("must be at most %d; use several calls, or one lock for the whole group", maxSet))
	case o.noTime != nil:
		return nil, cmp.Or(endedBefore(ctx, lockID), o.noTime)
	case o.req.ClientID == "":
		o.req.ClientID = diagnostics.WithInstance(processID()+rand.Text()[:randomChars], clientenv.Instance(c))
	}
	o.req.TTL = cmp.Or(o.ttl, o.req.TTL)
	return o, nil
}

// endedBefore is the error of a call whose context has ended before it began, and nil if that lives.
func endedBefore(ctx context.Context, lockID string) error {
	ended := ctx.Err()
	if deadline, ok := ctx.Deadline(); ended == nil && ok && time.Until(deadline) <= 0 { // its timer is late
		ended = context.DeadlineExceeded
	}
	if ended == nil {
		return nil
	}
	return fmt.Errorf("did not get lock %q: %w", lockID, publicErrors.Of("Acquire", failure.EndedBy(ended, failure.OutcomeNotProposed)))
}

// errNotNeeded is the error of a check that has found no work to do under the locks.
var errNotNeeded = errors.New("the lock is not needed")

// accept ends the requests of a hold, unless its client is closing.
func (o *holdOptions) accept(h *Held) error {
	if !o.forWork {
		return h.set.handOver(nil)
	}
	h.lease.releases().Expect(&h.ctx)
	err := h.set.handOver(nil)
	if err != nil {
		h.lease.releases().Done(&h.ctx)
	}
	return err
}

// hold takes the locks for work whose context is a child of parent, and then calls check unless that is nil. After an error of either, it
// has released the locks. With WithWait it starts over if one of them has expired meanwhile.
// That time counts from begun.
func (o *holdOptions) hold(ctx, parent context.Context, c RaftLockClient, begun time.Time, check func(*Held) error) (*Held, error) {
	for {
		set, err := o.takeAll(ctx, c, begun)
		if err == nil {
			work, cancel := context.WithCancelCause(parent)
			h := &Held{lease: set.of(o.req.LockID), set: set, ctx: workContext{Context: work, cancel: cancel, outer: outerWork(parent), set: set, token: set.token()}}
			h.ctx.hook(nil)
			if check != nil {
				guard(func() holderSet { return set }, func() { err = check(h) })
			}
			if err == nil {
				err = o.explain(ctx, o.accept(h), 0)
			}
			if err == nil {
				set.limit(o.maxHold)
				h.ctx.announce(o.names)
				return h, nil
			}
			o.releaseInTime(ctx, set, begun)
		}
		set.withdraw()
		if o.req.WaitTimeout == 0 || errors.Is(err, errNotNeeded) || errors.Is(err, ErrLockHeld) || !hasExpired(set.loss()) {
			return nil, err
		}
		own := set[0].clock
		left := o.req.WaitTimeout - own.Now().Sub(begun)
		own.Sleep(ctx, min(holdPause, left)) // if the wait is over, takeAll fails with an empty set
	}
}

// Context returns the context for work under the lock. It is cancelled when the lock is released or
// lost, and has the values of the context passed to [Hold]. If the lock was lost, its context.Cause
// wraps [ErrLockLost].
func (h *Held) Context() context.Context { return &h.ctx }

// Done returns a channel that is closed when the lock is released or lost.
func (h *Held) Done() <-chan struct{} { return h.ctx.Done() }

// Err returns nil while the lock is held. Afterwards, the error wraps [ErrLockLost] if the lock was
// lost, or [ErrNotLockOwner] if it was released. Err does not block. It checks the clock, so it is
// accurate even right after a process freeze.
func (h *Held) Err() error {
	if h.ctx.Err() == nil { // looks
		return nil
	}
	return context.Cause(&h.ctx)
}

// Token returns the fencing token, which is Lock.Version. It does not change during the hold, and
// is greater than all earlier tokens. With [And], it is the greatest token of the set, and is valid
// for each of the locks.
func (h *Held) Token() int64 { return h.ctx.token }

// Lock returns a copy of the last known state of the grant, even after the hold has ended.
// ExpiresAt is the expiry in the cluster; the hold ends slightly earlier. With [And], it describes
// the lock that was passed to [Hold], and its Floor equals [Held.Token].
func (h *Held) Lock() *Lock {
	lock := h.lease.grant()
	if len(h.set) > 1 {
		lock.Floor = h.Token() // its own token may be below that of a former holder of another lock
	}
	return lock
}

// Release releases the lock, which passes directly to the first waiter. If ctx has already ended,
// Release uses its own timeout of 5 s. It may be called again: it returns nil after a success, and
// retries after a failure.
//
// A failed release is also retried in the background, until permission is denied, the client is
// closed, or a day has passed. After that, the lock is left to expire.
//
// If the lock was lost, Release still frees any grant that the cluster has, and the error wraps
// [ErrLockLost]. Otherwise it returns the errors of RaftLockClient.Release.
func (h *Held) Release(ctx context.Context) error {
	lost := h.set.loss()
	err := h.set.release(ctx)
	if lost != nil {
		return lost
	}
	return err
}
