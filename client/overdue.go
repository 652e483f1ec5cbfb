package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/retry"
)

// readAhead is how long before a deadline the holder is read, at most.
const readAhead = 4 * retry.AnswerTime

// acquireInTime is Acquire with opts, and a copy of want. If the caller wants its answer before the deadline
// of ctx, it reads who holds the lock when that deadline comes near. The error then names the holder.
//
// The cluster's own answer may come too late: it needs a write to the disks, and the cluster does not
// count time without a leader. The caller must still be able to tell a held lock from an outage.
// A read needs a majority, but no write. Callers of one lock share it, and an overloaded client makes none.
func acquireInTime(ctx context.Context, c RaftLockClient, want *AcquireRequest, opts callctx.Options) (*AcquireResult, error) {
	own := clientenv.Clock(c)
	left, ok := own.Left(ctx)
	if !ok || !opts.InTime || ctx.Err() != nil {
		return c.Acquire(opts.In(ctx), copyOf(want))
	}
	read := &holderRead{client: c, want: want, clock: own, wait: left}
	opts.OnAdmitted = read.plan
	read.ctx = opts.In(ctx)
	res, err := c.Acquire(read.ctx, copyOf(want))
	return res, naming(read.end(), err)
}

// holderRead is the read of an overdue call. It is planned only when a client of this module passes
// the call on. So a call that is shed needs no timer, and a user's mock gets no call that it does not expect.
type holderRead struct {
	ctx    context.Context
	client RaftLockClient
	want   *AcquireRequest
	clock  clock.Clock
	wait   time.Duration // from the start of the call until its deadline

	mu     sync.Mutex
	stage  readStage
	load   callctx.Load
	timer  clock.Timer
	stop   context.CancelFunc
	holder chan string
}

type readStage uint8

const (
	readIdle readStage = iota
	readPlanned
	readBegun
	readOver
)

// plan leaves the read enough time, but lets the cluster's own answer come first if it can.
func (r *holderRead) plan(load callctx.Load) {
	ownAnswer := r.wait - retry.WaitWithin(r.wait) // so long before the deadline
	ahead := min(r.wait/2, readAhead, max(ownAnswer/2, cmp.Or(load.AnswerTime(), readAhead)))
	left, _ := r.clock.Left(r.ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stage == readIdle {
		r.stage, r.load = readPlanned, load
		r.timer = r.clock.AfterFunc(left-ahead, r.run)
	}
}

func (r *holderRead) run() {
	if r.ctx.Err() != nil || r.load.IsOverloaded() {
		return
	}
	opts := callctx.OptionsOf(r.ctx)
	opts.Shared = true
	ctx, stop := context.WithCancel(opts.In(r.ctx))
	defer stop()
	if r.begin(stop) {
		r.holder <- otherHolder(ctx, r.client, r.want)
	}
}

func (r *holderRead) begin(stop context.CancelFunc) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stage != readPlanned {
		return false
	}
	r.stage, r.stop, r.holder = readBegun, stop, make(chan string, 1)
	return true
}

// end returns the holder that was read, or "".
func (r *holderRead) end() string {
	r.mu.Lock()
	stage := r.stage
	r.stage = readOver
	r.mu.Unlock()
	switch stage {
	case readPlanned:
		r.timer.Stop()
	case readBegun:
		r.stop()
		return <-r.holder
	}
	return ""
}

// otherHolder returns who holds the lock. Of several holders it names the oldest, as the
// cluster's answer does. It is "" if this call may have a grant.
func otherHolder(ctx context.Context, c RaftLockClient, want *AcquireRequest) string {
	info, err := c.GetLockInfo(ctx, &GetLockInfoRequest{LockID: want.LockID})
	if err != nil || info == nil {
		return ""
	}
	first, short := isOwn(info.OwnerID, want), info.HolderCount+info.WaiterCount <= shortLists
	var granted bool
	if info.HolderCount > 1 {
		granted = want.Limit != 0 && (first || short) && hasShare(ctx, c, want, first)
	} else if first { // the holder may be another call with this ClientID
		granted = info.WaiterCount == 0 || short && hasShare(ctx, c, want, first)
	}
	if granted {
		return ""
	}
	return info.OwnerID
}

// shortLists is how many holders and waiters a lock may have for hasShare. All of a crowd
// may be overdue at once, and each would list the others.
const shortLists = 64

// hasShare reports whether the caller is among the holders, and not in the queue. Then its answer
// is only late. The lists can be long, so the first read does not ask for them.
func hasShare(ctx context.Context, c RaftLockClient, want *AcquireRequest, isFirst bool) bool {
	info, err := c.GetLockInfo(ctx, &GetLockInfoRequest{LockID: want.LockID, IncludeWaiters: true})
	if err != nil || info == nil {
		return isFirst
	}
	holds := isFirst || slices.ContainsFunc(info.Holders, func(h *HolderInfo) bool { return h != nil && isOwn(h.ClientID, want) })
	return holds && !slices.ContainsFunc(info.WaitersInfo, func(w *WaiterInfo) bool { return w != nil && isOwn(w.ClientID, want) })
}

// isOwn reports whether a holder or waiter has the ClientID of the call.
func isOwn(shown string, want *AcquireRequest) bool {
	return shown == want.ClientID || input.WithoutIdentity(shown) == want.ClientID
}

// naming adds a holder to the error of a call that its deadline has ended.
func naming(holder string, err error) error {
	e, ok := errors.AsType[*ClientError](err)
	if !ok || holder == "" || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	details := map[string]string{"owner_id": holder}
	maps.Copy(details, e.Details)
	return NewClientError(e.Op, e.Err, e.Code, details)
}
