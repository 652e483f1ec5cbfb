package testcluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/pb"
)

// dialTimeout bounds an attempt to connect, requestTimeout a call that does not
// wait in a queue: the defaults of client.Config.
const (
	dialTimeout    = 5 * time.Second
	requestTimeout = 30 * time.Second
)

// attempt makes a call at a member. It runs on a goroutine of its own, beside the next one if its
// answer is lost. So it gets a copy of the call's state.
type attempt[T any] func(context.Context, client.Client, retry.Call) (*T, error)

// send makes a call from the client's machine. It goes on at another member when one is crashed.
// The result is nil if no member has answered, or if a refusal shows that an earlier attempt has succeeded.
func send[T any](ctx context.Context, c *Client, call retry.Call, try attempt[T]) (*T, error) {
	c.machine.waitWhilePaused()
	defer c.machine.waitWhilePaused()
	call.Clock, call.Begun = c.Clock(), c.Clock().Now()
	if c.remote != nil && !c.cluster.isOver() {
		result, err := try(ctx, c.remote, call)
		wasUnsent := errors.Is(err, client.ErrClientClosed) && !errors.Is(err, client.ErrOutcomeUnknown)
		if !wasUnsent || !c.cluster.isOver() { // otherwise it fails like any call after the end of the test
			return result, err
		}
	}
	call.Policy, call.Closed, call.Timeout = c.retryPolicy(), c.cluster.over, requestTimeout
	t := transport[T]{Call: call, client: c, attempt: try}
	f := t.Run(ctx, retry.Transport{Try: t.try})
	switch {
	case f != nil:
		return t.last.result, nodebackend.ErrorOf(string(call.Op), f, nil)
	case t.last.err != nil:
		return nil, nil
	}
	return t.last.result, nil
}

// transport is the retry.Transport of one call over the machine's line.
type transport[T any] struct {
	retry.Call
	client  *Client
	attempt attempt[T]
	last    answer[*T]
}

func (t *transport[T]) try(ctx context.Context) (*failure.Failure, retry.Advice) {
	c, call := t.client, t.Call
	t.Sent, t.last = t.Clock.Now(), answer[*T]{}
	local, err := c.at()
	switch {
	case c.cluster.isOver():
		return unreachable(errOver), retry.Never
	case err != nil && c.isClosed():
		return unreachable(errors.Join(err, client.ErrClientClosed)), retry.Never
	case err != nil:
		return unreachable(err), retry.Never
	case c.isClosed():
		t.last.result, t.last.err = t.attempt(ctx, local, call)
	default:
		t.last = carry(ctx, c, func(ctx context.Context) (*T, error) { return t.attempt(ctx, local, call) })
	}
	if t.last.lost != nil {
		return t.interrupted(t.last.lost), retry.ByPolicy
	}
	if t.last.err == nil {
		return nil, retry.Never
	}
	e, _ := errors.AsType[*client.ClientError](t.last.err)
	f := failure.FromError(e.Code, e.Details, e.Err)
	if !errors.Is(e, raftlock.ErrClosed) || c.cluster.isOver() {
		f.Final = true // the member's own client has made the retries
		return f, retry.Never
	}
	c.leave(local)
	f.Err = fmt.Errorf("%w: %w", client.ErrorFromCode(e.Code), raftlock.ErrClosed) // this client is not closed with its member
	return t.interrupted(f), retry.AtOnce
}

// interrupted marks the failure of a wait that has lasted long enough to have reached its queue.
func (t *transport[T]) interrupted(f *failure.Failure) *failure.Failure {
	f.Interrupted = t.Wait > 0 && t.Clock.Now().Sub(t.Sent) >= retry.QueuedAfter
	return f
}

// unreachable is the failure of a call that found no member to go to.
func unreachable(why error) *failure.Failure {
	return &failure.Failure{Code: pb.ErrorCode_UNAVAILABLE, Outcome: failure.OutcomeNotProposed, Err: fmt.Errorf("%w: %w", client.ErrUnavailable, why)}
}

// lost is the failure of an attempt that the line has not carried, or not brought back.
func lost(ctx context.Context, outcome failure.Outcome, why string) *failure.Failure {
	return failure.EndedBy(ctx.Err(), outcome).Because(why)
}

// answer is what an attempt came back with.
type answer[T any] struct {
	result T
	err    error
	lost   *failure.Failure // nil if it came back
}

// carry makes one attempt over the machine's line. What a member does with it goes
// on behind the caller's back when the line is cut.
func carry[T any](ctx context.Context, c *Client, call func(context.Context) (T, error)) answer[T] {
	l, failed := c.connect(ctx)
	if failed == nil && l.isDead() {
		failed = c.hears(ctx, l)
	}
	if failed != nil {
		return answer[T]{lost: failed}
	}
	t := newTether(ctx)
	if ctx.Err() != nil { // in a pause, say: it is over before the call begins
		t.end(ctx.Err(), context.Cause(ctx))
	}
	detach := l.attach(t.lose)
	answered := make(chan answer[T], 1)
	if !c.cluster.behind(func() {
		defer detach()
		result, err := call(t)
		answered <- answer[T]{result: result, err: err}
	}) {
		detach()
		return answer[T]{err: overError()}
	}
	hangUp := ctx.Done()
	for {
		select {
		case a := <-answered:
			c.machine.waitWhilePaused()
			if c.machine.dropsAnswers() {
				return answer[T]{lost: lost(ctx, failure.OutcomeUnknown, "the connection broke before the answer")}
			}
			return a
		case <-l.dead:
			return answer[T]{lost: c.hears(ctx, l)}
		case <-hangUp:
			if deadline, ok := ctx.Deadline(); ok { // the member knows it, even if a pause keeps the caller from hanging up
				expire := func() { t.end(ctx.Err(), callctx.ErrConnectionLost) }
				defer time.AfterFunc(max(time.Until(deadline), 0)+retry.QueuedAfter, expire).Stop()
			}
			c.machine.waitWhilePaused()
			hangUp = nil
			if !l.isDead() {
				t.end(ctx.Err(), context.Cause(ctx))
			}
		}
	}
}

// connect waits for a line that is not known to be broken.
func (c *Client) connect(ctx context.Context) (*line, *failure.Failure) {
	l, mended := c.machine.currentLine()
	if mended == nil {
		return l, nil
	}
	limit := c.machine.warp.Clock().NewTimer(dialTimeout)
	defer limit.Stop()
	for mended != nil {
		select {
		case <-mended:
			l, mended = c.machine.currentLine()
		case <-ctx.Done():
			return nil, lost(ctx, failure.OutcomeNotProposed, "no member could be reached")
		case <-limit.C:
			return nil, lost(ctx, failure.OutcomeNotProposed, fmt.Sprintf("no member could be reached within %v", dialTimeout))
		}
	}
	return l, nil
}

// hears waits, over a line that is cut, for an answer that does not come.
func (c *Client) hears(ctx context.Context, l *line) *failure.Failure {
	select {
	case <-l.broken:
	case <-ctx.Done():
	}
	c.machine.waitWhilePaused()
	return lost(ctx, failure.OutcomeUnknown, "the connection broke")
}
