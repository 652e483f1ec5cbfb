package client

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
)

// HoldOption adjusts what Hold and Do ask for.
type HoldOption func(*holdOptions)

type holdOptions struct {
	ttl     time.Duration
	maxHold time.Duration // 0 is no limit
	req     AcquireRequest
	and     []string // the other locks of a set
	leads   bool     // Lead outlasts outages by itself, and warns in its own words
	bad     error    // the first option that makes no sense
}

// WithTTL sets how long the lock outlives a holder that has died. The default is 30 s.
// By default, the cluster allows 100 ms to 31 days (ErrInvalidTTL).
//
// The lock is renewed at least every third of the TTL. With a TTL of 2 s or more, a holder
// keeps the lock through a network outage of up to a quarter of the TTL. That needs
// retries, and disks that write in less than a thirtieth of the TTL. If the cluster loses
// its leader, the outage lasts until another one serves. Slow disks make that election longer.
//
// A firewall may silently drop all open connections, or a member may freeze behind a load balancer.
// The client connects again after 2 s of silence, so a TTL of 10 s outlasts that.
//
// With a shorter TTL, or without retries, a member that hangs can cost the lock. The holder is
// still told first.
func WithTTL(ttl time.Duration) HoldOption {
	return func(o *holdOptions) {
		if ttl <= 0 {
			o.refuse("ttl", ttl, "must be positive")
		}
		o.ttl = ttl
	}
}

// WithWait sets how long Hold tries to get the lock, 24 h at most. The default is to wait in
// the queue until the context ends, also through an outage of all members. Without WithWait,
// an outage is an error only if the call has not reached the queue, or if the client's
// RetryPolicy has limits of its own. A lock that the call has got already can expire in it: see And.
//
// With WithWait, Hold keeps trying during an outage. If a grant expires before Hold can return it, Hold
// starts over. When the time is up, the error is ErrTimeout. If another client holds the lock,
// the error is also ErrLockHeld.
//
// The wait for a held lock ends up to 250 ms early, so that the cluster's answer arrives in
// time. It ends earlier still if the leader's clock runs fast.
//
// If the work has a deadline, choose a wait well below it. Otherwise a busy lock goes to
// callers that have no time left for their work.
func WithWait(longest time.Duration) HoldOption {
	return func(o *holdOptions) {
		if longest <= 0 {
			o.refuse("wait", longest, "must be positive; use NoWait")
		}
		o.req.Wait, o.req.WaitTimeout = true, longest
	}
}

// NoWait tries once. If another holds the lock the error is ErrLockHeld. During an outage
// the client still retries, for about 20 s: give the context a deadline if that is too long.
func NoWait() HoldOption {
	return func(o *holdOptions) { o.req.Wait, o.req.WaitTimeout = false, 0 }
}

// WithMaxHold keeps work that hangs from blocking others for ever. When the lock has been held
// for d, the work's context ends with a cause around ErrMaxHold and ErrLockLost, and the renewals
// stop. The wait for the lock does not count.
//
// The lock is released when the work returns. If the work ignores its context, the lock expires
// within one TTL, and another holder runs beside it: check the token. Lead waits for its turn again.
func WithMaxHold(d time.Duration) HoldOption {
	return func(o *holdOptions) {
		if d <= 0 {
			o.refuse("max_hold", d, "must be positive")
		}
		o.maxHold = d
	}
}

// WithPriority sets the place in the queue: higher first, equal ones in order of
// arrival, −1000 to 1000. The default is 0.
func WithPriority(priority int32) HoldOption {
	return func(o *holdOptions) { o.req.Priority = priority }
}

// WithMetadata has the lock show these entries to whoever looks at it.
func WithMetadata(metadata map[string]string) HoldOption {
	return func(o *holdOptions) { o.req.Metadata = metadata }
}

// WithClientID holds in the name of this ClientID instead of a fresh one. Holds
// of one ClientID exclude each other all the same.
func WithClientID(id string) HoldOption {
	return func(o *holdOptions) { o.req.ClientID = id }
}

func (o *holdOptions) refuse(field string, value any, message string) {
	if o.bad == nil {
		o.bad = badArgument("Hold", field, value, message)
	}
}

// Held is a lock that is held and kept. All methods may be called from any
// number of goroutines.
type Held struct {
	lease *holder   // of the lock that Hold was called with
	set   holderSet // that one, and those of And
	ctx   workContext
}

// Hold takes a lock and keeps it until Release, renewing it in the background. It
// waits in the lock's queue; see the options.
//
//	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
//	defer cancel()
//	held, err := client.Hold(ctx, locks, "device-7") // the 5 s are only for getting the lock
//
// The end of ctx ends the wait, but not the hold. If you forget Release, the program keeps
// the lock until it ends or closes its client. Use Do where you can.
//
// Do the work with Held.Context. It ends before another holder can get the lock, also when
// the network is down. A paused process learns of the loss when it calls Held.Err, or the
// context's Done or Err. That cannot stop a write that is already on its way. So send
// the Token with every write, and let the receiver refuse smaller ones than it has seen.
//
// Locks are not reentrant. A call that waits for a lock which its own context holds logs a
// warning, and its error says that the caller already holds the lock.
//
// Call Release before you close the client. A closed client cannot renew or release: the
// hold ends as lost at its next renewal. If you wrap the client, follow the rule at RaftLockClient.
//
// All holds of a client share one timer. From 64 holds on, they renew a little early, in
// batches. A batch needs only a few messages on the stream.
//
// If more acquires come than the cluster can serve, Hold first waits for its turn in this process.
// If its time ends there, the error is also ErrOverloaded.
//
// Hold returns the errors of RaftLockClient.Acquire. It returns ErrLockLost if it loses a grant
// before it can return it; see WithWait. The error names the lock, and the holder if that is the reason.
// After an error you have nothing to release. After ErrOutcomeUnknown, Hold withdraws its
// request. A client from Dial goes on with that through an outage. If the withdrawal
// fails, a lock that the request got expires with its TTL.
func Hold(ctx context.Context, c RaftLockClient, lockID string, opts ...HoldOption) (*Held, error) {
	return hold(ctx, context.WithoutCancel(ctx), c, lockID, opts)
}

// hold takes a lock for work whose context is a child of parent; ctx bounds the
// wait alone.
func hold(ctx, parent context.Context, c RaftLockClient, lockID string, opts []HoldOption) (*Held, error) {
	o, err := optionsOf(c, lockID, opts)
	if err != nil {
		return nil, err
	}
	return o.hold(ctx, parent, c, clientenv.Clock(c).Now(), nil)
}

// optionsOf applies the options, checks them and fills in the defaults.
func optionsOf(c RaftLockClient, lockID string, opts []HoldOption) (*holdOptions, error) {
	o := &holdOptions{ttl: defaultTTL, req: AcquireRequest{LockID: lockID, Wait: true}}
	for _, opt := range opts {
		opt(o)
	}
	switch {
	case o.bad != nil:
		return nil, o.bad
	case c == nil:
		return nil, badArgument("Hold", "client", nil, "must not be nil")
	case len(o.and) > 0 && o.req.Limit != 0:
		return nil, badArgument("Hold", "limit", o.req.Limit, "cannot be combined with And, which takes only exclusive locks")
	case o.req.ClientID == "":
		o.req.ClientID = diagnostics.WithInstance(processID()+rand.Text()[:randomChars], clientenv.Instance(c))
	}
	o.req.TTL = o.ttl
	return o, nil
}

// errNotNeeded is the error of a check that has found no work to do under the locks.
var errNotNeeded = errors.New("the lock is not needed")

// hold takes the locks, and then calls check unless that is nil. After an error of either, it
// has released the locks. With WithWait it starts over if one of them has expired meanwhile.
// That time counts from begun.
func (o *holdOptions) hold(ctx, parent context.Context, c RaftLockClient, begun time.Time, check func(*Held) error) (*Held, error) {
	for {
		set, err := o.takeAll(ctx, c, begun)
		if err == nil {
			work, cancel := context.WithCancelCause(parent)
			set.onEnd(cancel)
			h := &Held{lease: set.of(o.req.LockID), set: set, ctx: workContext{Context: work, outer: outerWork(parent), set: set}}
			if check != nil {
				set.guard(func() { err = check(h) })
			}
			if err == nil {
				err = o.explain(ctx, set.handOver(nil), 0)
			}
			if err == nil {
				set.limit(o.maxHold)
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

// Context is for the work. It ends with the hold, and has the values of the context
// given to Hold. When the lock was lost, context.Cause of it is ErrLockLost.
func (h *Held) Context() context.Context { return &h.ctx }

// Done is closed when the hold has ended for whatever reason.
func (h *Held) Done() <-chan struct{} { return h.ctx.Done() }

// Err returns nil while the lock is held, and otherwise why it is not: an error
// around ErrLockLost or, after Release, one around ErrNotLockOwner. It reads the clock and does not block: the answer
// is true even if the process was stopped until a moment ago.
func (h *Held) Err() error {
	if h.ctx.Err() == nil { // looks
		return nil
	}
	return context.Cause(&h.ctx)
}

// Token is the fencing token of the grant (Lock.Version). It is the same for the
// whole hold, and greater than every token granted before. With And it is the
// greatest token of the set, and is right for each of its locks.
func (h *Held) Token() int64 { return h.set.token() }

// Lock returns a copy of the grant as last heard of, also after its end. Its
// ExpiresAt is the end in the cluster; the hold ends a little before. With And it
// is the grant of the lock that Hold was called with, and its Floor is Token.
func (h *Held) Lock() *Lock {
	lock := h.lease.grant()
	if len(h.set) > 1 {
		lock.Floor = h.Token() // its own token may be below that of a former holder of another lock
	}
	return lock
}

// Release ends the hold and gives the lock back; the first of the queue holds it
// from the same instant. It may be called again: after a success it returns nil,
// after a failure it tries again. It works when ctx is done, too: then it takes
// up to 5 s of its own. After a failure, it also keeps trying in the background,
// until it is denied, the client is closed, or a day has passed. Then the lock expires.
//
// Of a hold that was lost it returns why, around ErrLockLost, after giving back
// what the cluster may still hold for it. Other errors: those of
// RaftLockClient.Release.
func (h *Held) Release(ctx context.Context) error {
	lost := h.set.loss()
	err := h.set.release(ctx)
	if lost != nil {
		return lost
	}
	return err
}
