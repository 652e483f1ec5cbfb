package grpcclient

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/retry"
)

// An Acquire has a place at the client's gate until its first answer. For a wait, that may be the
// news that it stands in its lock's queue. A wait for which no such news comes counts as queued after a moment.

// enter waits for a place, if the call needs one. That counts against its wait, and then against its timeout.
func (x *exchange) enter(ctx context.Context) (f *failure.Failure) {
	if x.Op != retry.Acquire || ctx.Err() != nil {
		return nil
	}
	if !callctx.NeedsPlace(ctx, x.Attempt) || x.writesRecord() {
		x.place = x.client.gate.Pass()
	} else if x.place, f = x.client.gate.Enter(ctx, x.Limit(), x.Closed, failure.ClientClosed); f != nil {
		return x.Settle(f)
	}
	waited := x.awaitGreeting(ctx) || x.place.Waited > 0
	if callctx.TellAdmitted(ctx, x.place); !waited {
		return nil
	}
	x.Sent = x.Clock.Now()
	if x.Wait > 0 && x.wanted > 0 {
		x.wanted = max(x.wanted-x.Sent.Sub(x.Begun), retry.MinWait)
	}
	return nil
}

// writesRecord reports whether an Acquire stores finished work. Its answer may wait for the arbiter, which is no load.
func (x *exchange) writesRecord() bool {
	_, hasUntil := x.lock.Metadata[input.UntilKey]
	return input.IsRecord(x.lock.LockID, x.lock.ClientID, hasUntil)
}

// onQueued returns what takes the news that the call waits in its lock's queue. It is nil unless the call may.
func (x *exchange) onQueued(ctx context.Context) func() {
	if x.Op != retry.Acquire || x.Wait == 0 {
		return nil
	}
	place := x.place
	return func() {
		place.Queued()
		callctx.RelayQueued(ctx)
	}
}

// queuedHeader is that of package lockservice.
const queuedHeader = "raftlock-queued"

// queueNews is how a unary wait hears that it is queued. The wiretap finds it in the context.
type queueNews struct {
	at *endpoint

	mu     sync.Mutex
	queued func() // nil after the attempt
}

type queueNewsKey struct{}

// askForQueueNews returns the context of a unary attempt. Call end after it.
func (x *exchange) askForQueueNews(ctx context.Context) (_ context.Context, end func()) {
	n := &queueNews{at: x.at, queued: x.onQueued(ctx)}
	if n.queued == nil {
		return ctx, func() {}
	}
	place := x.place
	untold := x.Clock.AfterFunc(x.at.queuedAfter(), func() {
		place.Skip()
		n.tell() // a client that this instance calls for has no such timer on its stream
	})
	return context.WithValue(metadata.AppendToOutgoingContext(ctx, queuedHeader, "?"), queueNewsKey{}, n), func() {
		untold.Stop()
		n.mu.Lock()
		defer n.mu.Unlock()
		n.queued = nil
	}
}

// queuedAfter is when a unary wait without an answer counts as queued. Even if the member tells
// that, a proxy may hold its header back.
func (e *endpoint) queuedAfter() time.Duration {
	if e.tellsQueued.Load() {
		return suspectAfter
	}
	return retry.QueuedAfter
}

// hear takes the headers of an attempt. It reports whether they only say that the call is queued.
func (n *queueNews) hear(header metadata.MD) bool {
	news := told(queuedHeader, header)
	n.at.tellsQueued.Store(news != "")
	if news == "yes" {
		n.tell()
	}
	return news == "yes"
}

func (n *queueNews) tell() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.queued != nil {
		n.queued()
	}
}
