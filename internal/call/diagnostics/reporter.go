package diagnostics

import (
	"container/list"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/loglimit"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

const (
	// reportAfter is how long a call waits before it is reported. Reports then follow at each interval.
	reportAfter = 3 * time.Second
	interval    = time.Second
	// WaitLife is how long the cluster believes the report of a wait.
	WaitLife = 3 * interval

	// lossLife is how long a loss is offered to a cluster that does not take it.
	lossLife = 10 * time.Minute

	// One round has at most the oldest maxItems waits, and as many losses. So an overload adds few calls.
	maxItems = 500
	// maxGroupLosses leaves room for the losses of other locks.
	maxGroupLosses = 400
	// maxBytes keeps a request below the 16 KiB that a policy allows.
	maxBytes = 12 << 10
)

// Config is what a Reporter needs of its client.
type Config struct {
	Life   context.Context
	Clock  clock.Clock
	To     Service
	Logger *slog.Logger // may be nil
	// Go runs do on a goroutine that the client's Close waits for. It reports false after Close.
	Go func(do func()) bool
}

// Reporter sends the reports of one client. It has a goroutine while there is something to report.
// Its methods may be called concurrently, and do not block.
type Reporter struct {
	cfg Config

	logs, groupLogs loglimit.Limiter

	mu      sync.Mutex
	waits   list.List // of *wait, the oldest first
	losses  []loss    // the oldest first
	running bool
}

// wait is an Acquire in a Scope.
type wait struct {
	ctx                   context.Context
	lock, client, request string
	begun                 time.Time

	listed *list.Element // nil until reportAfter
	ended  bool
}

type loss struct {
	*pb.Loss
	ctx context.Context
	at  time.Time
}

// NewReporter starts nothing.
func NewReporter(cfg Config) *Reporter { return &Reporter{cfg: cfg} }

// Track reports the enclosing holds of an Acquire until end is called.
func (r *Reporter) Track(ctx context.Context, lock, client, request string) (end func()) {
	if ctx.Value(ScopeKey{}) == nil {
		return func() {}
	}
	w := &wait{ctx: ctx, lock: lock, client: client, request: request, begun: r.cfg.Clock.Now()}
	timer := r.cfg.Clock.AfterFunc(reportAfter, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !w.ended {
			w.listed = r.waits.PushBack(w)
			r.start()
		}
	})
	return func() {
		if timer.Stop() {
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		w.ended = true
		if w.listed != nil {
			r.waits.Remove(w.listed)
		}
	}
}

// Lost logs a loss, and reports it as soon as the cluster answers. Only the values of ctx count.
func (r *Reporter) Lost(ctx context.Context, lock string, lost *pb.Loss) {
	now, logs, room := r.cfg.Clock.Now(), &r.logs, maxItems
	if input.IsGroupLock(lock) {
		logs, room = &r.groupLogs, maxGroupLosses
	}
	if r.cfg.Logger != nil { // on a goroutine, because the caller may be the log handler, asking its context for Err
		r.cfg.Go(func() {
			logs.Warn(r.cfg.Logger, now, "this process has lost a lock", "lock", lock, "token", lost.Token, "reason", Explain(lost))
		})
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.losses) < room {
		r.losses = append(r.losses, loss{lost, ctx, now})
		r.start()
	}
}

// start needs the mutex.
func (r *Reporter) start() {
	if !r.running {
		r.running = r.cfg.Go(r.run)
	}
}

func (r *Reporter) run() {
	for r.cfg.Life.Err() == nil {
		waits, losses := r.pending()
		if len(waits)+len(losses) == 0 {
			return
		}
		r.reportWaits(waits)
		r.reportLosses(losses)
		r.cfg.Clock.Sleep(r.cfg.Life, interval)
	}
}

// pending returns the work of a round. If there is none, the goroutine counts as ended.
func (r *Reporter) pending() (waits []*wait, losses []loss) {
	now := r.cfg.Clock.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for at := r.waits.Front(); at != nil; at = at.Next() {
		waits = append(waits, at.Value.(*wait))
	}
	r.losses = slices.DeleteFunc(r.losses, func(l loss) bool { return now.Sub(l.at) > lossLife })
	r.running = len(waits)+len(r.losses) > 0
	return waits, slices.Clone(r.losses)
}

func (r *Reporter) reportWaits(waits []*wait) {
	var nested []*pb.NestedWait
	var caller context.Context
	for _, w := range waits {
		if len(nested) == 0 {
			caller = w.ctx
		}
		nested = append(nested, w.describe(r.cfg.Clock.Now())...)
		if len(nested) >= maxItems {
			nested = nested[:maxItems]
			break
		}
	}
	InBatches(nested, maxBytes, func(batch []*pb.NestedWait) error { return r.send(caller, &pb.ReportRequest{Waits: batch}) })
}

func (w *wait) describe(now time.Time) (nested []*pb.NestedWait) {
	holds := HoldsOf(w.ctx)
	for _, h := range holds[:min(len(holds), MaxHolds)] {
		if waited := min(now.Sub(w.begun), now.Sub(h.Joined)); waited >= reportAfter {
			nested = append(nested, &pb.NestedWait{
				LockId: w.lock, ClientId: w.client, RequestId: w.request, Holder: h.Client, Token: h.Token, Waited: durationpb.New(waited),
			})
		}
	}
	return nested
}

func (r *Reporter) reportLosses(losses []loss) {
	var all []*pb.Loss
	for _, l := range losses {
		all = append(all, l.Loss)
	}
	sent := InBatches(all, maxBytes, func(batch []*pb.Loss) error { return r.send(losses[0].ctx, &pb.ReportRequest{Losses: batch}) })
	r.mu.Lock()
	defer r.mu.Unlock()
	r.losses = slices.Delete(r.losses, 0, sent)
}

// send makes a call with the values of a caller, which may be credentials.
func (r *Reporter) send(caller context.Context, req *pb.ReportRequest) error {
	ctx, cancel := r.cfg.Clock.WithTimeout(context.WithoutCancel(caller), WaitLife-interval)
	defer cancel()
	return r.cfg.To.Report(ctx, req)
}
