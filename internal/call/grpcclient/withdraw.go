package grpcclient

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/call/shutdown"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/pb"
)

// withdrawLimit bounds the withdrawal of a RequestID that a caller has chosen. A program
// might use that again, and a very late withdrawal would end the new grant.
const withdrawLimit = 10 * time.Second

// lastingWithdrawals is how many withdrawals may be under way for one to go on after
// withdrawLimit. In a long outage, there can be a new one for each acquire.
const lastingWithdrawals = 1024

// urgentWithdrawals is how many unary withdrawals may share the connection of the renewals. There
// can be one for each acquire, and a member closes a connection that has too many calls.
const urgentWithdrawals = 64

// urgentCopies is the same for their copies at Close. No renewal is left to protect then,
// and there is time for only a few round trips.
const urgentCopies = 1024

// startWithdrawal implements withdrawal.Tracker.Withdraw. Close waits for it.
func (c *Client) startWithdrawal(caller context.Context, key withdrawal.Key, asker uint64) {
	if !c.Calls.Join() {
		c.Withdrawals.Done(key)
		return
	}
	done := c.gate.Withdrawing()
	go func() {
		defer c.Calls.End()
		defer c.Withdrawals.Done(key)
		done(c.withdraw(caller, key, asker))
	}()
}

// withdraw makes one call like any other lock call, and repeats it until it is answered or refused for good.
//
// Nobody uses the RequestID of a hold again. So its withdrawal goes on after withdrawLimit, as
// a discard does. Those later calls have the whole RequestTimeout: a proxy may be slow.
//
// Close does not wait until a silent connection has used up an attempt. So halfway through
// closeGrace, a copy goes over the other connection, and then to other members.
func (c *Client) withdraw(caller context.Context, key withdrawal.Key, asker uint64) (answered bool) {
	send := func(ctx context.Context, l lane, places chan struct{}) *failure.Failure {
		return c.cancelWait(ctx, l, places, callstream.Request{
			Kind: callstream.Withdraw, LockID: key.Lock, ClientID: key.Client, RequestID: key.Request, Asker: asker,
		})
	}
	ctx, cancel := c.clock.WithTimeout(context.WithoutCancel(caller), retry.MaxWait)
	defer cancel()
	var crowded atomic.Bool // at the latest call
	crowded.Store(c.Withdrawals.Withdrawals() > urgentWithdrawals)
	copied := make(chan struct{})
	spare := context.AfterFunc(c.releases.Until(shutdown.Abandoning), func() {
		defer close(copied)
		defer cancel()
		rest, stop := c.clock.WithTimeout(ctx, closeGrace/2) // a silent member gets only its share of that
		defer stop()
		defer context.AfterFunc(c.releases.Until(shutdown.Closed), stop)()
		if send(rest, withdrawalLane(!crowded.Load()), c.copying) != nil {
			<-rest.Done() // the first may still get through
		}
	})
	defer func() {
		cancel()
		if !spare() {
			<-copied
		}
	}()
	call, stop := c.clock.WithTimeout(ctx, runqueue.Stretch(withdrawLimit))
	defer stop()
	overdue := false
	for failures := 0; ctx.Err() == nil; failures++ {
		if f := send(call, withdrawalLane(crowded.Load()), c.withdrawing); f == nil || f.Final || f.ClientClosed || f.Code == pb.ErrorCode_PERMISSION_DENIED || f.Code == pb.ErrorCode_INVALID_ARGUMENT {
			return f == nil || f.Final
		}
		if c.clock.Sleep(call, retry.Backoff(failures)); call.Err() != nil {
			call, overdue = ctx, true
		}
		underWay := c.Withdrawals.Withdrawals()
		if overdue && (underWay > lastingWithdrawals || !callctx.OptionsOf(caller).Request.Decides(key)) {
			return false
		}
		crowded.Store(underWay > urgentWithdrawals)
	}
	return false
}

func withdrawalLane(crowded bool) lane {
	if crowded {
		return lanePassing
	}
	return laneUrgent
}

// cancelWait makes one call of a withdrawal. It uses the default policy: the client's may
// leave timeouts and repeats to a caller, and here is none.
func (c *Client) cancelWait(ctx context.Context, l lane, places chan struct{}, request callstream.Request) *failure.Failure {
	x := exchange{Options: Options{Quiet: true}, client: c, lock: LockRequest{Request: request}, life: c.releases.Until(shutdown.Closed)}
	x.prepare(new(retry.DefaultPolicy()))
	x.lane, x.places = l, places
	return x.run(c.outgoing(ctx))
}
