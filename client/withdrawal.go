package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/pb"
)

// withdrawLimit bounds the withdrawal of a RequestID that a caller has chosen. A program
// might use that again, and a very late withdrawal would end the new grant.
const withdrawLimit = 10 * time.Second

// lastingWithdrawals is how many withdrawals may be under way for one to go on after
// withdrawLimit. In a long outage, there can be a new one for each acquire.
const lastingWithdrawals = 1024

// urgentWithdrawals is how many withdrawals may share the connection of the renewals. There
// can be one for each acquire, and a member closes a connection that has too many calls.
const urgentWithdrawals = 64

// urgentCopies is the same for their copies at Close. No renewal is left to protect then,
// and there is time for only a few round trips.
const urgentCopies = 1024

// trackedCall is an Acquire from its beginning to its end. One with a RequestID is
// withdrawn behind its caller's back if it was cancelled without an answer: its wait,
// or the grant that won the race. Package withdrawal decides when.
type trackedCall struct {
	client  *remote // nil if there is nothing to track
	key     withdrawal.Key
	attempt int32 // as its caller has set it
	outcome withdrawal.Outcome
	caller  context.Context // its values may be the credentials for the withdrawal

	claim  *claim // nil unless the call is one of Hold, or of a handle
	sender *sender
}

// track begins a call. It returns false while an earlier call with the same RequestID
// is being withdrawn: a grant made meanwhile would be withdrawn with it.
func (c *remote) track(ctx context.Context, req *AcquireRequest) (call *trackedCall, ok bool) {
	if req.RequestID == "" || c.begin() != nil { // a closed client sends nothing
		return &trackedCall{}, true
	}
	key := withdrawal.Key{Lock: req.LockID, Client: req.ClientID, Request: req.RequestID}
	if !c.withdrawals.Begin(key) {
		c.end()
		return nil, false
	}
	call = &trackedCall{client: c, key: key, attempt: req.Attempt, caller: ctx, claim: claimOf(ctx, req.RequestID)}
	if call.claim != nil {
		call.sender = call.claim.begin(call)
		call.outcome = withdrawal.Cancelled // it stays if an interceptor panics, perhaps after the grant
	}
	return call, true
}

// another counts in one more call with the same key. That cannot fail while t is under way.
func (t *trackedCall) another() trackedCall {
	t.client.beginAnother()
	t.client.withdrawals.Begin(t.key)
	return trackedCall{client: t.client, key: t.key, caller: t.caller}
}

// note takes how the call has ended; nil is a grant. A call that only ran out of attempts
// or time is left alone, since its caller may repeat it. So is one whose caller is a
// server that lost a connection. A claim knows by itself whether it is repeated.
func (t *trackedCall) note(ctx context.Context, f *failure) {
	if f == nil {
		t.outcome = withdrawal.Granted
		return
	}
	t.outcome = withdrawal.Failed
	cancelled := ctx.Err() != nil && !errors.Is(context.Cause(ctx), callctx.ErrConnectionLost)
	if f.unknown() && (cancelled || f.closed || t.claim != nil) {
		t.outcome = withdrawal.Cancelled
	} else if f.unknown() {
		t.outcome = withdrawal.Unsure
	}
}

// deliver returns a grant, unless the call or its client has ended meanwhile. Then the grant is
// withdrawn. Close waits for that, but not for a release that the caller has yet to begin.
func (t *trackedCall) deliver(ctx context.Context, granted *AcquireResult) (*AcquireResult, error) {
	var f *failure
	switch {
	case t.client == nil:
	case t.client.life.Err() != nil:
		f = closedBefore().as(outcomeUnknown)
	case ctx.Err() != nil:
		f = endedBy(ctx.Err()).as(outcomeUnknown)
	}
	if t.note(ctx, f); f == nil {
		if t.client != nil {
			t.client.withdrawals.Told(ctx, t.key, granted.Lock.Version)
		}
		return granted, nil
	}
	detail, err := f.refuse("Acquire")
	return &AcquireResult{Error: detail}, err
}

// returned ends a call with the outcome that it has noted. A renamed call joins its claim only now.
// If it was cancelled, it does not: the wrapper's repeat may have another name, and wait behind it.
func (t *trackedCall) returned() {
	if t.client != nil && t.claim == nil && (t.outcome == withdrawal.Granted || t.outcome == withdrawal.Unsure) {
		if t.claim = renamedClaimOf(t.caller, t.key); t.claim != nil {
			t.sender = t.claim.begin(t)
		}
	}
	switch {
	case t.claim != nil:
		t.end(t.claim.end(t.sender, t.outcome != withdrawal.Failed))
	case t.client != nil:
		if t.outcome == withdrawal.Cancelled {
			t.client.withdrawals.LeaveToClaim(t.caller, t.key, t.withdrawAgain)
		}
		t.end(t.client.withdrawals.Spare(t.caller, t.key, t.attempt, t.outcome))
	}
}

// end counts the call out, and starts the withdrawal if one is due. Close waits for that.
func (t *trackedCall) end(outcome withdrawal.Outcome) {
	if t.client.withdrawals.End(t.key, outcome) {
		t.startWithdrawal()
	} else {
		t.client.end()
	}
}

// withdrawAgain is for a renamed call whose claim is given up: see Adopt.
func (t *trackedCall) withdrawAgain(withdrawal.Key, uint64) {
	if t.client.beginUnlessDrained() {
		t.startWithdrawal()
	} else {
		t.client.withdrawals.Done(t.key)
	}
}

// startWithdrawal needs a call that is counted in. It counts that out at the end.
func (t *trackedCall) startWithdrawal() {
	c := t.client
	go func() {
		defer c.end()
		defer c.withdrawals.Done(t.key)
		c.withdraw(t.caller, t.key)
	}()
}

// withdraw sends one CancelWait, and repeats it until it is answered or refused for good.
//
// Nobody uses the RequestID of a claim again. So its withdrawal goes on after withdrawLimit, as
// a discard does. Those later calls have the whole RequestTimeout: a proxy may be slow.
//
// Close does not wait until a silent connection has used up an attempt. So halfway through
// closeGrace, a copy goes over the other connection, and then to other members.
func (c *remote) withdraw(caller context.Context, key withdrawal.Key) {
	send := func(ctx context.Context, l lane, places chan struct{}) *failure {
		return c.cancelWait(ctx, l, places, &pb.CancelWaitRequest{
			LockId: key.Lock, ClientId: key.Client, RequestId: key.Request, Asker: c.withdrawals.Asker(caller, key),
		})
	}
	var other sync.WaitGroup
	defer other.Wait()
	ctx, cancel := c.clock.WithTimeout(context.WithoutCancel(caller), discardLimit)
	defer cancel()
	defer context.AfterFunc(c.afterlife, cancel)()
	var crowded atomic.Bool // at the latest call
	crowded.Store(c.withdrawals.Withdrawals() > urgentWithdrawals)
	other.Go(func() {
		select {
		case <-ctx.Done():
		case <-c.halfway:
		}
		rest, stop := c.clock.WithTimeout(ctx, closeGrace/2) // a silent member gets only its share of that
		defer stop()
		if rest.Err() == nil && send(rest, withdrawalLane(!crowded.Load()), c.copying) == nil {
			cancel()
		}
	})
	call, stop := c.clock.WithTimeout(ctx, withdrawLimit)
	defer stop()
	overdue := false
	for failures := 0; ctx.Err() == nil; failures++ {
		if f := send(call, withdrawalLane(crowded.Load()), c.withdrawing); f == nil || f.final || wouldRepeat(f.err("CancelWait")) {
			return // nobody is left to be told
		}
		if pause(call, c.clock, pauseAfter(failures)); call.Err() != nil {
			call, overdue = ctx, true
		}
		underWay := c.withdrawals.Withdrawals()
		if overdue && (underWay > lastingWithdrawals || !withdrawal.IsDecided(caller, key)) {
			return
		}
		crowded.Store(underWay > urgentWithdrawals)
	}
}

func withdrawalLane(crowded bool) lane {
	if crowded {
		return lanePassing
	}
	return laneUrgent
}

// cancelWait makes one call of a withdrawal. It uses the default policy: the client's may
// leave timeouts and repeats to a caller, and here is none.
func (c *remote) cancelWait(ctx context.Context, l lane, places chan struct{}, message *pb.CancelWaitRequest) *failure {
	policy := DefaultRetryPolicy()
	return c.conduct(ctx, c.afterlife, &exchange{
		op: "CancelWait", method: pb.RaftLock_CancelWait_FullMethodName, lane: l, quiet: true,
		withdraws: true, places: places, policy: &policy,
		ask: always(message), answer: new(pb.CancelWaitResponse),
	})
}
