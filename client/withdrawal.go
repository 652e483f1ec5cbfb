package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/callctx"
	"github.com/raftlock/raftlock/internal/withdrawal"
	"github.com/raftlock/raftlock/pb"
)

// withdrawLimit bounds a withdrawal. By then the member that had the call has
// noticed that nobody is attached to it any more, and the cluster has ended its
// wait, or the grant that nobody claimed.
const withdrawLimit = 10 * time.Second

// urgentWithdrawals is how many withdrawals may share the connection of the renewals. There
// can be one for each acquire, and a member closes a connection that has too many calls.
const urgentWithdrawals = 64

// trackedCall is an Acquire from its beginning to its end. One with a RequestID is
// withdrawn behind its caller's back if it was cancelled without an answer: its wait,
// or the grant that won the race. Package withdrawal decides when.
type trackedCall struct {
	client  *remote // nil if there is nothing to track
	key     withdrawal.Key
	outcome withdrawal.Outcome
	caller  context.Context // its values may be the credentials for the withdrawal
}

// track begins a call. It returns false while an earlier call with the same RequestID
// is being withdrawn: a grant made meanwhile would be withdrawn with it.
func (c *remote) track(ctx context.Context, req *AcquireRequest) (call *trackedCall, ok bool) {
	if req.RequestID == "" || c.begin() != nil { // a closed client sends nothing
		return &trackedCall{}, true
	}
	if t, ok := ctx.Value(takingKey{}).(*taking); ok {
		t.use(c)
	}
	return c.trackBegun(ctx, req)
}

// trackBegun is track for a call that the client has counted in.
func (c *remote) trackBegun(ctx context.Context, req *AcquireRequest) (call *trackedCall, ok bool) {
	key := withdrawal.Key{Lock: req.LockID, Client: req.ClientID, Request: req.RequestID}
	if behind, ok := ctx.Value(behindKey{}).(*atomic.Pointer[trackedCall]); ok {
		behind.Store(&trackedCall{client: c, key: key, caller: ctx})
	}
	if !c.withdrawals.Begin(key) {
		c.end()
		return &trackedCall{}, false
	}
	return &trackedCall{client: c, key: key, caller: ctx}, true
}

// keepTracking is for a request whose call has returned, and that may yet have to be withdrawn.
// It also works while Close still waits.
func keepTracking(ctx context.Context, c RaftLockClient, req *AcquireRequest) *trackedCall {
	r, _ := c.(*remote)
	if behind, ok := ctx.Value(behindKey{}).(*atomic.Pointer[trackedCall]); ok && r == nil {
		// The wrapper may have changed the names, or added credentials.
		if sent := behind.Load(); sent != nil && sent.key.Request == req.RequestID {
			r, ctx = sent.client, sent.caller
			req = &AcquireRequest{LockID: sent.key.Lock, ClientID: sent.key.Client, RequestID: sent.key.Request}
		}
	}
	if r == nil || req.RequestID == "" || !r.join() {
		return &trackedCall{}
	}
	call, _ := r.trackBegun(ctx, req)
	return call
}

// taking is a call of Hold, or of a handle's Acquire. It counts as a call of each client over the
// network that it has used. So a Close between its steps waits, and it can withdraw what it has won.
type taking struct {
	mu      sync.Mutex
	clients []*remote
	over    bool
}

// takingKey finds a taking in a context.
type takingKey struct{}

// beginTaking returns the context for the steps of a taking. The caller must call end.
func beginTaking(ctx context.Context) (context.Context, *taking) {
	t := new(taking)
	return context.WithValue(ctx, takingKey{}, t), t
}

func (t *taking) use(c *remote) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.over && !slices.Contains(t.clients, c) && c.join() {
		t.clients = append(t.clients, c)
	}
}

func (t *taking) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.over = true
	for _, c := range t.clients {
		c.end()
	}
}

// behindKey is the key of a place in a context. A client over the network notes its last Acquire there.
type behindKey struct{}

// throughWrappers lets keepTracking find a client over the network behind c. A context gets through any wrapper.
// Each lock of a set needs a context of its own.
func throughWrappers(ctx context.Context, c RaftLockClient) context.Context {
	if _, ok := c.(*remote); ok {
		return ctx
	}
	return context.WithValue(ctx, behindKey{}, new(atomic.Pointer[trackedCall]))
}

// note takes how the call has ended; nil is a grant. A call that only ran out of attempts
// or time is left alone, since its caller may repeat it. So is one whose caller is a
// server that lost a connection.
func (t *trackedCall) note(ctx context.Context, f *failure) {
	if f == nil {
		t.outcome = withdrawal.Granted
		return
	}
	cancelled := ctx.Err() != nil && !errors.Is(context.Cause(ctx), callctx.ErrConnectionLost)
	if !cancelled && !f.closed {
		return
	}
	if f.unknown() {
		t.outcome = withdrawal.Cancelled
	}
}

// isClosed reports whether the client was closed since the call began.
func (t *trackedCall) isClosed() bool { return t.client != nil && t.client.life.Err() != nil }

// deliver returns a grant, unless the call or its client has ended meanwhile. Then the grant is
// withdrawn. Close waits for that, but not for a release that the caller has yet to begin.
func (t *trackedCall) deliver(ctx context.Context, granted *AcquireResult) (*AcquireResult, error) {
	var f *failure
	switch {
	case t.client == nil:
	case t.isClosed():
		f = closedBefore().as(outcomeUnknown)
	case ctx.Err() != nil:
		f = endedBy(ctx.Err()).as(outcomeUnknown)
	}
	if t.note(ctx, f); f == nil {
		return granted, nil
	}
	detail, err := f.refuse("Acquire")
	return &AcquireResult{Error: detail}, err
}

// end ends the call, and starts the withdrawal if one is due. Close waits for that.
func (t *trackedCall) end() {
	c := t.client
	if c == nil {
		return
	}
	if !c.withdrawals.End(t.key, t.outcome) {
		c.end()
		return
	}
	go func() {
		defer c.end()
		defer c.withdrawals.Done(t.key)
		c.withdraw(t.caller, &pb.CancelWaitRequest{LockId: t.key.Lock, ClientId: t.key.Client, RequestId: t.key.Request})
	}()
}

// withdraw sends one CancelWait, and repeats it until it is answered or refused for good.
// It uses the default policy: the client's may leave timeouts and repeats to a caller, and here is none.
func (c *remote) withdraw(caller context.Context, message *pb.CancelWaitRequest) {
	ctx, cancel := c.clock.WithTimeout(context.WithoutCancel(caller), withdrawLimit)
	defer cancel()
	defer context.AfterFunc(c.afterlife, cancel)()
	policy := DefaultRetryPolicy()
	for failures := 0; ctx.Err() == nil; failures++ {
		l := laneUrgent
		if c.withdrawals.Withdrawals() > urgentWithdrawals {
			l = laneCalls
		}
		f := c.conduct(ctx, c.afterlife, &exchange{
			op: "CancelWait", method: pb.RaftLock_CancelWait_FullMethodName, lane: l, quiet: true,
			passes: l == laneCalls, places: c.withdrawing, policy: &policy,
			ask: always(message), answer: new(pb.CancelWaitResponse),
		})
		if f == nil || f.final || wouldRepeat(f.err("CancelWait")) {
			return // nobody is left to be told
		}
		pause(ctx, c.clock, pauseAfter(failures))
	}
}
