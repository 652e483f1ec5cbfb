package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/clientenv"
)

// How a hold takes several locks.
//
// It waits for a lock only while it keeps none with a later name, and it never gives up one with an earlier
// name. So two sets cannot deadlock, and none starves: each wait has its place in a queue.
//
// After each wait, it tries many of the following locks at once, without waiting. It keeps those before the
// first one that is busy, releases the others, and waits for the busy one. The first lock always gets a
// wait, so callers of the same set meet there. So does the last one, whose token is then the greatest. A set
// of two or three therefore makes no try.

// setAcquisition is how Hold and Do get the locks of a set.
type setAcquisition struct {
	*holdOptions
	client RaftLockClient
	clock  clock.Clock
	begun  time.Time               // WithWait counts from then
	stop   context.CancelCauseFunc // ends the wait

	kept  holderSet // the leases of the first names
	extra holderSet // those beyond a busy lock, until they are released
	// spareTries is how many more tries may be in vain. Each lock that is kept adds one. So the calls
	// grow in proportion to the set, however many of its locks are busy.
	spareTries int
	width      int // how many locks it tries at once

	window *renewalWindow // nil if the whole set would fit into it
}

// takeAll takes the locks of a hold and starts their renewals. After an error it has
// released those that it got, and returns their leases.
func (o *holdOptions) takeAll(ctx context.Context, c RaftLockClient, begun time.Time) (holderSet, error) {
	if len(o.names) > 1 {
		return o.takeSet(ctx, c, begun)
	}
	l, err := o.take(ctx, c, begun)
	if err != nil {
		return nil, err
	}
	return holderSet{l}, nil
}

func (o *holdOptions) takeSet(ctx context.Context, c RaftLockClient, begun time.Time) (holderSet, error) {
	wait, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	a := &setAcquisition{holdOptions: o, client: c, clock: clientenv.Clock(c), begun: begun, stop: stop, spareTries: 2 * len(o.names), width: maxCallsAtOnce}
	if len(o.names) > narrowWindow {
		a.window = newRenewalWindow()
	}
	var err error
	guard(a.granted, func() { err = a.run(wait) })
	if err != nil {
		return a.granted(), a.withProgress(o.giveUp(ctx, a.granted(), begun, err))
	}
	return a.kept, nil
}

// withProgress tells a wait that is too short for a large set from an outage.
func (a *setAcquisition) withProgress(err error) error {
	ranOutOfTime := errors.Is(err, ErrTimeout) && !errors.Is(err, ErrLockHeld)
	if !ranOutOfTime || len(a.kept) < maxCallsAtOnce {
		return err
	}
	return fmt.Errorf("%w; the call had got %d of its %d locks, so it may only need more time", err, len(a.kept), len(a.names))
}

func (a *setAcquisition) granted() holderSet { return slices.Concat(a.kept, a.extra) }

// missing returns the names of the locks that are not kept yet.
func (a *setAcquisition) missing() []string { return a.names[len(a.kept):] }

func (a *setAcquisition) run(ctx context.Context) error {
	for len(a.missing()) > 0 {
		if err := a.awaitNext(ctx); err != nil {
			return err
		}
		switch err := a.tryFollowing(ctx); {
		case errors.Is(err, ErrRateLimit): // the tries themselves may have reached the limit
			a.width /= narrowing
		case err != nil && !a.req.Wait: // a wait gets past whatever has stopped a try, or explains it
			return err
		}
	}
	return a.confirm(ctx)
}

// awaitNext takes the first lock that is missing, and releases the extra ones meanwhile.
func (a *setAcquisition) awaitNext(ctx context.Context) error {
	var releasing context.Context
	if len(a.extra) > 0 {
		releasing = a.extra.startRelease(ctx)
	}
	l, err := a.about(a.missing()[0]).take(a.kept.around(ctx), a.client, a.begun)
	if err != nil {
		return err
	}
	a.keep(l)
	if releasing != nil { // or the next tries would find those locks busy
		bounded, cancel := a.bound(ctx)
		defer cancel()
		select {
		case <-releasing.Done():
		case <-bounded.Done():
		}
		a.extra.withdraw()
		a.extra = nil
	}
	return nil
}

// tryFollowing takes missing locks, except the last, until one is busy, and returns the error of that one.
func (a *setAcquisition) tryFollowing(ctx context.Context) error {
	for {
		names := a.missing()
		if names = names[:min(max(len(names)-1, 0), a.width, a.spareTries)]; len(names) < 2 {
			return nil // a wait costs no more than a try
		}
		if err := a.try(ctx, names); err != nil {
			return err
		}
	}
}

// try asks for locks at once, without waiting.
func (a *setAcquisition) try(ctx context.Context, names []string) error {
	ctx, cancel := a.bound(ctx)
	defer cancel()
	leases := make(holderSet, len(names))
	defer func() { // also if a wrapper panics
		failed := slices.Index(leases, nil)
		if failed < 0 {
			failed = len(leases)
		}
		a.keep(leases[:failed]...)
		a.spareTries -= len(leases) - failed
		a.extra = slices.DeleteFunc(leases[failed:], func(l *holder) bool { return l == nil })
	}()
	return cmp.Or(atOnce(len(names), a.width, func(i int) (err error) {
		one := a.about(names[i])
		NoWait()(one)
		leases[i], err = one.take(ctx, a.client, a.begun)
		return err
	})...)
}

func (a *setAcquisition) keep(leases ...*holder) {
	holderSet(leases).onEnd(a.stop) // without these locks, the next ones are of no use
	for _, l := range leases {
		l.window.Store(a.window)
	}
	a.kept = append(a.kept, leases...)
	a.spareTries += len(leases)
}

// bound returns ctx, bounded by WithWait.
func (a *setAcquisition) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.req.WaitTimeout == 0 {
		return ctx, func() {}
	}
	return a.clock.WithTimeout(ctx, a.req.WaitTimeout-a.clock.Now().Sub(a.begun))
}

// confirm renews all locks but the last. The set uses the token of that one for all its locks.
// That is safe only if nobody else was granted one of them before that token. This process cannot know:
// it may have been paused without noticing. A renewal asks the cluster.
func (a *setAcquisition) confirm(ctx context.Context) error {
	err := a.kept[:len(a.kept)-1].each(ctx, func(l *holder) error {
		return a.about(l.lockID).prepare(ctx, a.client, a.begun, func(ctx context.Context) error { return l.renew(ctx, l.ttl()) })
	})
	return cmp.Or(err, a.kept.loss()) // after a sleep, no timer has told of an expiry yet
}

// guard makes calls before a set is handed over. If a wrapper panics in them, guard gives up what
// is granted by then. Otherwise it would be renewed for ever, and nobody could release it.
func guard(granted func() holderSet, calls func()) {
	returned := false
	defer func() {
		if returned {
			return
		}
		set := granted()
		for _, l := range set {
			l.end(errReleased)
		}
		set.withdraw()
	}()
	calls()
	returned = true
}

// about returns the same options for another lock.
func (o *holdOptions) about(lockID string) *holdOptions {
	other := *o
	other.req.LockID = lockID
	return &other
}

// releaseGrace is how long a wait that has timed out goes on, to see its other locks released.
const releaseGrace = 500 * time.Millisecond

// giveUp releases a set that is not complete, and returns why it is not.
func (o *holdOptions) giveUp(ctx context.Context, set holderSet, begun time.Time, err error) error {
	if len(set) == 0 {
		return err
	}
	answered := errors.Is(err, ErrLockHeld) // the cluster has ended the wait, or has just named the holder
	late := !errors.Is(err, context.Canceled) && (isTransient(err) || errors.Is(err, ErrTimeout))
	// At the end of WithWait, an expiry changes nothing: no time is left to start over.
	isOver := answered && o.req.WaitTimeout != 0 && !errors.Is(err, context.Canceled)
	for _, l := range set {
		if loss := l.loss(); loss != nil && (!isOver || !hasExpired(loss)) {
			late = late || errors.Is(loss, errExpired)
			err = o.about(l.lockID).explain(ctx, loss, 0)
		}
		l.end(errReleased)
	}
	// The caller may close its client next. But it does not wait for a cluster that does not answer.
	switch {
	case !late:
		o.releaseInTime(ctx, set, begun)
	case answered:
		set[0].clock.Sleep(set.startRelease(ctx), releaseGrace)
	default:
		set.startRelease(ctx)
	}
	return err
}

// releaseInTime releases locks under which no work has run. With WithWait it returns at most
// releaseGrace after that time.
func (o *holdOptions) releaseInTime(ctx context.Context, set holderSet, begun time.Time) {
	releasing := set.startRelease(ctx)
	if own, within := set[0].clock, o.req.WaitTimeout; within != 0 {
		own.Sleep(releasing, within-own.Now().Sub(begun)+releaseGrace)
		return
	}
	<-releasing.Done()
}
