package client

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc/keepalive"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/base/loglimit"
	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/call/shutdown"
	"github.com/raftlock/raftlock/pb"
)

// clusterClient is the Client that Dial returns, and the dialled client of an instance. It finds
// the leader, and turns requests into messages, and answers into results.
type clusterClient struct {
	*grpcclient.Client
	logger         *slog.Logger
	requestTimeout time.Duration
	metrics        *counters // nil when off
	leases         *callctx.Leases
	listeners      sync.Map
	outageLog      loglimit.Limiter
	reporter       *diagnostics.Reporter
}

var _ grpcclient.Steering = (*clusterClient)(nil)

func newClusterClient(cfg Config, stream bool) (*clusterClient, error) {
	c := &clusterClient{logger: cfg.Logger, requestTimeout: cfg.RequestTimeout, leases: callctx.LeasesIn(cfg.DialOptions)}
	network := grpcclient.Config{
		Endpoints: cfg.Endpoints, DialTimeout: cfg.DialTimeout, RequestTimeout: cfg.RequestTimeout,
		KeepAlive:      keepalive.ClientParameters{Time: cfg.KeepAlive.Time, Timeout: cfg.KeepAlive.Timeout, PermitWithoutStream: cfg.KeepAlive.PermitWithoutStream},
		MaxMessageSize: cfg.MaxMessageSize, TLS: cfg.TLS, DialOptions: cfg.DialOptions, NoLookup: cfg.NoLookup,
		Stream: stream, ReasonOf: publicErrors.ReasonOf, HangUpAdvice: cfg.hangUpAdvice(),
	}
	if cfg.EnableMetrics {
		c.metrics = newCounters()
		network.Metrics = c.metrics
	}
	var err error
	if c.Client, err = grpcclient.New(network); err != nil {
		return nil, err
	}
	c.reporter = c.NewReporter(cfg.Logger)
	c.SetRetryPolicy(cfg.RetryPolicy)
	return c, nil
}

// call makes a call that has protobuf messages.
func (c *clusterClient) call(ctx context.Context, op string, fault *input.Fault, request, answer proto.Message) (grpcclient.Timing, *failure.Failure) {
	if f := c.refuse(op, fault); f != nil {
		return grpcclient.Timing{}, f
	}
	timing, f := c.Invoke(ctx, grpcclient.Options{}, request, answer)
	c.metrics.ended(op, f == nil, timing.Total)
	return timing, f
}

// callLock makes an Acquire, a Release or a Renew.
func (c *clusterClient) callLock(ctx context.Context, op string, fault *input.Fault, request *grpcclient.LockRequest, answer *grpcclient.LockResult) *failure.Failure {
	if f := c.refuse(op, fault); f != nil {
		return f
	}
	if op != "Acquire" { // that has its copies; a stream may still have a cancelled call
		owned.Strings(&request.LockID, &request.ClientID)
	}
	hedge := op == "Renew" && callctx.OptionsOf(ctx).Only != nil // it is no call of its own
	f := c.InvokeLock(ctx, grpcclient.Options{Quiet: hedge, EndsAt: endsAt(ctx, request.Wait)}, request, answer)
	if !hedge {
		c.metrics.ended(op, f == nil, answer.Total)
	}
	return f
}

// endsAt is the phase of a Close that ends a lock call. A plain wait ends before the others, because nobody would
// release its grant. A hold checks its grant itself, and work under a lock may be what Close waits for.
func endsAt(ctx context.Context, waits bool) shutdown.Phase {
	if waits && callctx.OptionsOf(ctx).Request == nil && ctx.Value(callctx.WorkKey{}) == nil {
		return shutdown.Releasing
	}
	return shutdown.Withdrawing
}

// refuse returns the failure of a request that has a fault, and counts it. It returns nil if the call goes on.
func (c *clusterClient) refuse(op string, fault *input.Fault) *failure.Failure {
	if fault == nil || fault.Field != "" && c.IsClosed() { // see input.Present
		return nil
	}
	return c.count(op, failure.Faulty(pb.ErrorCode_INVALID_ARGUMENT, fault))
}

// count counts a call that is not sent.
func (c *clusterClient) count(op string, f *failure.Failure) *failure.Failure {
	c.metrics.ended(op, false, 0)
	return f
}

// Logger implements callctx.Host.
func (c *clusterClient) Logger() *slog.Logger { return c.logger }

// Reporter implements callctx.Host.
func (c *clusterClient) Reporter() *diagnostics.Reporter { return c.reporter }

// Listeners implements callctx.Host.
func (c *clusterClient) Listeners() *sync.Map { return &c.listeners }

// LeaderTerms implements callctx.Host.
func (c *clusterClient) LeaderTerms() callctx.LeaderTerms {
	return callctx.LeaderTerms{TTL: c.LeaderTTL()}
}

// OutageLog implements callctx.Host.
func (c *clusterClient) OutageLog() *loglimit.Limiter { return &c.outageLog }

// Leases implements callctx.Host.
func (c *clusterClient) Leases() *callctx.Leases { return c.leases }

// SetRetryPolicy governs the repeats of calls that begin after it.
func (c *clusterClient) SetRetryPolicy(policy RetryPolicy) {
	c.Policy.Store(retry.Policy(policy).Clone())
}

// GetMetrics returns the counters of this client, nil when they are off.
func (c *clusterClient) GetMetrics() Metrics {
	if c.metrics == nil {
		return nil // not a Metrics around a nil pointer
	}
	return c.metrics
}

// CountLostLock implements metrics.LossCounter.
func (c *clusterClient) CountLostLock() {
	if c.metrics != nil {
		c.metrics.locksLost.Add(1)
	}
}
