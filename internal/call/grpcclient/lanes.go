package grpcclient

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/base/runqueue"
)

// A lane says which of an endpoint's two connections a call uses. What keeps a holder's
// lock, or gives one up, must not stand behind thousands of waiting calls, nor be cut off
// with them.
//
// A member that is out of files may keep one connection of a client, and refuse the other
// or leave it unanswered. A holder must still reach it. So while a call's own connection
// is down, the call borrows the other one, its spare. Only laneCalls has no spare.
type lane int

const (
	laneCalls   lane = iota // everything else, on the first connection
	laneUrgent              // Renew, Release, CancelWait, on the second; but see urgentWithdrawals
	lanePassing             // uses the first connection while that has room: see passWaits

	connsPerEndpoint = 2
)

// conn is the lane's own connection.
func (l lane) conn() lane {
	if l == lanePassing {
		return laneCalls
	}
	return l
}

// spareAfter is how long a call waits for its own connection, or for a place on it, before
// it takes its spare. send waits longer if the call cannot be repeated.
const spareAfter = 100 * time.Millisecond

// maxWaits is how many waits on the first connection make calls prefer another member. A member
// takes 16 384 calls on a connection. The rest is for calls that have chosen it already.
const maxWaits = 16_000

// isFull reports whether waits may leave no place for a call of that lane.
func (e *endpoint) isFull(l lane) bool { return l == laneCalls && e.waits.Load() >= maxWaits }

// connsOf returns the connection of a lane, and its spare if that is up.
func (e *endpoint) connsOf(l lane) (own, spare *grpc.ClientConn) {
	own, spare = e.conns[laneCalls], e.conns[laneUrgent]
	if l == laneUrgent {
		own, spare = spare, own
	}
	if l == laneCalls || spare.GetState() != connectivity.Ready {
		return own, nil
	}
	return own, spare
}

// conn returns the connection by which an endpoint is ranked and waited for. That is the
// spare only if the lane's own connection is refused.
func (e *endpoint) conn(l lane) *grpc.ClientConn {
	own, spare := e.connsOf(l)
	if spare != nil && own.GetState() == connectivity.TransientFailure {
		return spare
	}
	return own
}

func (e *endpoint) ready(l lane) bool { return e.conn(l).GetState() == connectivity.Ready }

// borrows reports whether a lane's own connection is not ready, and its spare is.
func (e *endpoint) borrows(l lane) bool {
	own, spare := e.connsOf(l)
	return spare != nil && own.GetState() != connectivity.Ready
}

// An invoker makes an attempt's call on a connection.
type invoker func(context.Context, *grpc.ClientConn) error

// pick returns the connection for a call: its own, or its spare. A new connection is
// better than a spare, which may be silently dead. So pick waits up to maxWait for it, but
// leaves the call most of its time.
func (c *Client) pick(ctx context.Context, e *endpoint, l lane, maxWait time.Duration) *grpc.ClientConn {
	if l != laneCalls && !e.ready(l) {
		if left, ok := c.clock.Left(ctx); ok {
			maxWait = min(maxWait, left/4)
		}
		e.connect()
		c.pool.settle(ctx, []*endpoint{e}, l, maxWait)
	}
	own, spare := e.connsOf(l)
	if spare == nil || own.GetState() == connectivity.Ready {
		return own
	}
	return spare
}

// send makes an attempt's call on its own connection, or on its spare.
func (x *exchange) send(ctx context.Context, sent *atomic.Bool, call invoker) error {
	c, e := x.client, x.at
	endless := x.places != nil // a withdrawal repeats its call
	mayLeave := endless || x.leavesSilence() && x.Retries < x.Policy.MaxRetries
	maxWait := spareAfter
	if !mayLeave { // the call would hang on a dead spare until its deadline
		maxWait = suspectAfter
	}
	conn := c.pick(ctx, e, x.lane, maxWait)
	own, _ := e.connsOf(x.lane)
	if conn == own || !mayLeave {
		return c.sendOn(ctx, e, conn, x.lane, sent, call)
	}
	loan, leave := c.untilUp(ctx, own)
	defer leave()
	err := c.sendOn(loan, e, conn, x.lane, sent, call)
	if status.Code(err) == codes.Canceled && loan.Err() != nil && ctx.Err() == nil {
		return status.Error(codes.Unavailable, "one of its two connections does not answer")
	}
	return err
}

// sendOn makes a call on the connection that pick has returned. Only laneCalls stands behind waits.
func (c *Client) sendOn(ctx context.Context, e *endpoint, conn *grpc.ClientConn, l lane, sent *atomic.Bool, call invoker) error {
	if conn == e.conns[laneCalls] && l != laneCalls {
		return c.passWaits(ctx, e, sent, call)
	}
	return call(ctx, conn)
}

// untilUp returns the context of a call on a spare. It ends when the call is overdue, and
// its own connection is up again.
func (c *Client) untilUp(ctx context.Context, own *grpc.ClientConn) (context.Context, func()) {
	borrowed, leave := context.WithCancel(ctx)
	overdue := c.clock.AfterFunc(runqueue.Stretch(suspectAfter), func() {
		state := own.GetState()
		for state != connectivity.Ready && own.WaitForStateChange(borrowed, state) {
			state = own.GetState()
		}
		leave()
	})
	return borrowed, func() {
		overdue.Stop()
		leave()
	}
}

// passWaits makes a call on the urgent connection if it finds no place on the other one. A member
// takes only so many calls on a connection, and waits can keep all places for hours. The urgent
// one is not the first choice: thousands of answers with metadata would delay renewals.
func (c *Client) passWaits(ctx context.Context, e *endpoint, sent *atomic.Bool, call invoker) error {
	first, giveUp := context.WithCancel(ctx)
	defer giveUp()
	crowded := c.clock.AfterFunc(spareAfter, func() {
		e.conns[laneUrgent].WaitForStateChange(first, connectivity.Connecting) // a new connection may stall
		if !sent.Load() {
			giveUp()
		}
	})
	defer crowded.Stop()
	if err := call(first, e.conns[laneCalls]); err == nil || first.Err() == nil || ctx.Err() != nil || sent.Load() {
		return err // if it was sent after all, the exchange must count its repeat
	}
	return call(ctx, e.conns[laneUrgent])
}
