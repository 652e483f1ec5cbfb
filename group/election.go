package group

import (
	"context"
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
)

// Election elects one leader among the instances that run it. It is safe for concurrent use.
type Election struct {
	*participant
	bad error // of NewElection's arguments
	// resigned ends the work. It is this election's own: one that runs inside that work must end.
	resigned error
	running  atomic.Bool
	term     atomic.Pointer[term] // nil unless the work runs
}

// term is the time for which this instance leads.
type term struct {
	held   context.Context // its Err reads the lease's clock
	resign context.CancelCauseFunc
}

// NewElection returns an election that uses the named lock. [client.Lead] uses the same lock, so
// candidates may use either. Invalid arguments are reported by Run, Leader and Watch.
func NewElection(locks client.RaftLockClient, name string, opts ...Option) *Election {
	p, err := newParticipant(locks, name, opts)
	return &Election{participant: p, bad: err, resigned: errors.New("group: the leader has resigned")}
}

// Run makes this instance a candidate until ctx ends, and calls fn each time it becomes the leader.
// It behaves like [client.Lead], and returns and logs the same errors. So after an error of fn, it releases
// the lock and queues again, unless the error is marked with [client.Permanent].
//
// Unlike with Lead, fn may only start the work. If fn returns nil, or is nil, the instance leads until
// ctx ends, it resigns, or it loses the lock, and fn's context lasts as long. Run then keeps the lock
// while jobs and other work under locks stop, if they have that context. It cannot wait for a plain
// goroutine, so let fn block if one needs time to stop.
//
// After [Election.Resign], Run discards fn's result and queues again. A second concurrent call of Run
// returns an error.
func (e *Election) Run(ctx context.Context, fn func(ctx context.Context, token int64) error) error {
	err := e.bad
	if err == nil && e.running.Swap(true) {
		err = invalid("the election %q is running already", e.group)
	}
	if err != nil {
		_, log := clientenv.WithLog(ctx, e.client)
		return log.TellStop(ctx, "election", e.group, err, client.ErrClientClosed)
	}
	defer e.running.Store(false)
	for {
		if resigned, err := e.campaign(ctx, fn); !resigned {
			return err
		}
	}
}

func (e *Election) campaign(ctx context.Context, fn func(context.Context, int64) error) (resigned bool, _ error) {
	ctx, resign := context.WithCancelCause(ctx)
	defer resign(nil)
	opts := e.holdAs(e.self)
	if e.preference != nil {
		opts = append(opts, client.WithPriority(e.preference.priority))
	}
	var lead callctx.Lead
	if e.onError != nil {
		lead.OnError = func(err error) { e.onError("", err) }
	}
	err := client.Lead(lead.In(ctx), e.client, e.group, func(held context.Context, token int64) error {
		e.term.Store(&term{held, resign})
		defer e.term.Store(nil)
		if e.preference != nil {
			defer e.yieldToPreferred(held, resign)()
		}
		if fn != nil {
			if err := fn(held, token); err != nil || held.Err() != nil {
				return err
			}
		}
		<-held.Done()
		return held.Err()
	}, opts...)
	return context.Cause(ctx) == e.resigned, err
}

// IsLeader reports whether this instance is the leader. It checks the lease against the local
// clock, and does not contact the cluster. It becomes false as soon as the leader's context is
// cancelled. It is never true on two instances at once, unless the lock was released by force.
//
// The process can freeze right after IsLeader returns, so protect writes with the fencing token
// that [Election.Run] passes to fn.
func (e *Election) IsLeader() bool {
	t := e.term.Load()
	return t != nil && t.held.Err() == nil
}

// Resign cancels the context of the leader's function, and returns immediately. When that function and the work
// inside it have returned, the next candidate becomes the leader, or this instance again if there is no other.
// Resign does nothing if this instance is not the leader.
func (e *Election) Resign() {
	if t := e.term.Load(); t != nil {
		t.resign(e.resigned)
	}
}

// Leader asks the cluster for the current leader, and returns [ErrVacant] if there is none. It
// works without Run. In an outage, Leader retries and fails like GetLockInfo, so give ctx a
// deadline. If the leader uses [client.Lead], the result's ID is the leader's ClientID.
func (e *Election) Leader(ctx context.Context) (Holder, error) {
	if e.bad != nil {
		return Holder{}, e.bad
	}
	return readHolder(ctx, e.client, e.group)
}

// Watch yields the current leader, and then each change. While there is no leader, it yields the
// zero [Holder].
//
// An error is yielded with the last known leader, which may be stale. The loop may continue: the
// current leader is yielded when the cluster responds again. The iteration stops when ctx ends, or
// after a permanent error, as in [client.Watch].
func (e *Election) Watch(ctx context.Context) iter.Seq2[Holder, error] {
	return func(yield func(Holder, error) bool) {
		if e.bad != nil {
			yield(Holder{}, e.bad)
			return
		}
		known, told := Holder{}, false
		for lock, err := range client.Watch(ctx, e.client, e.group) {
			before := known
			if err == nil {
				known = holderOf(lock)
			}
			isNews := err != nil || !told || known.Token != before.Token
			if isNews && !yield(known.clone(), err) {
				return
			}
			told = err == nil
		}
	}
}

type preference struct {
	priority int32
	after    time.Duration
}

// yieldToPreferred reads the queue until stop is called. It resigns for a candidate that has been
// in every answer for long enough. So only this instance's clock counts.
func (e *Election) yieldToPreferred(held context.Context, resign context.CancelCauseFunc) (stop func()) {
	ctx, cancel := context.WithCancel(held)
	var reading sync.WaitGroup
	reading.Go(func() {
		interval := min(max(e.preference.after/4, 50*time.Millisecond), time.Second)
		for since := map[string]time.Time{}; e.clock.Sleep(ctx, interval); {
			since = e.preferredWaiters(ctx, since)
			for _, first := range since {
				if e.clock.Now().Sub(first) >= e.preference.after {
					resign(e.resigned)
				}
			}
		}
	})
	return func() {
		cancel()
		reading.Wait()
	}
}

// preferredWaiters returns since when each is known to wait. It is empty after an error.
func (e *Election) preferredWaiters(ctx context.Context, known map[string]time.Time) map[string]time.Time {
	since := map[string]time.Time{}
	lock, err := e.client.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: e.group, IncludeWaiters: true})
	if err != nil || lock == nil {
		return since
	}
	for _, w := range lock.WaitersInfo {
		if first, waited := known[w.ClientID]; waited {
			since[w.ClientID] = first
		} else if w.Priority > e.preference.priority {
			since[w.ClientID] = e.clock.Now()
		}
	}
	return since
}
