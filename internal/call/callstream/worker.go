package callstream

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
)

// errDeadline ends a call at its caller's deadline.
var errDeadline = fmt.Errorf("%w: %w", callctx.ErrConnectionLost, context.DeadlineExceeded)

// worker is a goroutine that makes one call after the other. It keeps its context and its
// timer until a call ends by them.
type worker struct {
	session *session
	next    chan *burst // has a burst when req is set; closed to end the worker

	// Others read these only while the worker is busy, under the session's lock.
	req    Request
	ctx    context.Context
	cancel context.CancelCauseFunc

	timer *clock.Timer // ends ctx; nil until a call has a deadline
}

// lose ends the call. The member cannot tell a caller that has left from one that is cut
// off, so a wait keeps its place for a while.
func (w *worker) lose() { w.cancel(callctx.ErrConnectionLost) }

func (w *worker) renew() {
	w.ctx, w.cancel = context.WithCancelCause(callctx.WithRelay(w.session.base, w))
	w.timer = nil
}

// Queued implements callctx.Relay.
func (w *worker) Queued() {
	x := w.session
	x.mu.Lock()
	defer x.mu.Unlock()
	if w.req.wantsQueued && !x.mu.closed {
		w.req.wantsQueued = false
		x.queue(&Reply{Kind: queued, tag: w.req.tag})
	}
}

// Within implements callctx.Relay.
func (w *worker) Within() time.Duration { return max(w.req.Within, 0) }

// worker returns an idle or a new worker, or nil if the call must be declined. x.mu is held.
func (x *session) worker() *worker {
	if x.mu.leaving || x.tooMuchUnsent() {
		return nil
	}
	if n := len(x.mu.idle) - 1; n >= 0 {
		w := x.mu.idle[n]
		x.mu.idle, x.mu.unneeded = x.mu.idle[:n], min(x.mu.unneeded, n)
		return w
	}
	if !x.countWorker(1) {
		x.countWorker(-1)
		return nil
	}
	w := &worker{session: x, next: make(chan *burst, 1)}
	w.renew()
	x.working.Go(func() {
		defer x.countWorker(-1)
		for b := range w.next {
			b.started()
			if reply := x.call(w); !x.finish(w, &reply) {
				return
			}
		}
	})
	chans.Signal(x.hired)
	return w
}

// call makes the worker's call within its deadline.
func (x *session) call(w *worker) Reply {
	if w.req.Within <= 0 {
		return x.handler.Call(w.ctx, &w.req)
	}
	if w.timer == nil {
		cancel := w.cancel
		w.timer = new(x.server.Clock.AfterFunc(w.req.Within, func() { cancel(errDeadline) }))
	} else {
		w.timer.Reset(w.req.Within)
	}
	reply := x.handler.Call(w.ctx, &w.req)
	if !w.timer.Stop() {
		w.cancel(errDeadline) // now, and not during the next call
	}
	return reply
}

// finish queues the reply, and makes the worker idle. False means that the stream has ended.
func (x *session) finish(w *worker, reply *Reply) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	reply.tag = w.req.tag
	w.req = Request{} // it may be large, and an idle worker stays for seconds
	delete(x.mu.busy, reply.tag)
	if x.mu.closed {
		return false
	}
	x.queue(reply)
	if w.ctx.Err() != nil {
		w.renew()
	}
	x.mu.idle = append(x.mu.idle, w)
	return true
}

// trim ends the workers that had no call since the last trim. It reports whether any are left.
func (x *session) trim() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.dismiss(x.mu.unneeded)
	return len(x.mu.idle)+len(x.mu.busy) > 0
}

// dismiss ends the n workers that are idle for longest. x.mu is held.
func (x *session) dismiss(n int) {
	for _, w := range x.mu.idle[:n] {
		close(w.next)
	}
	x.mu.idle = slices.Delete(x.mu.idle, 0, n)
	x.mu.unneeded = len(x.mu.idle)
}
