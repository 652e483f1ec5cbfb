package oteltrace

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/metrics"
)

const scope = "github.com/raftlock/raftlock/oteltrace"

// usualTTL stands for the cluster's default TTL if a member cannot tell how much of a grant is left.
const usualTTL = 30 * time.Second

const (
	lockKey   = attribute.Key("raftlock.lock")
	clientKey = attribute.Key("raftlock.client")
	tokenKey  = attribute.Key("raftlock.token")
	holderKey = attribute.Key("raftlock.holder")
	endKey    = attribute.Key("raftlock.end")
)

// Wrap returns a wrapper of c that creates spans for waiting for and holding locks. Closing it
// closes c, and ends the spans of any locks that are still held.
func Wrap(c client.Client, provider trace.TracerProvider) client.Client {
	t := &traced{Client: c, tracer: provider.Tracer(scope), clock: clientenv.Clock(c)}
	t.mu.holds = map[int64]*hold{}
	if counter, ok := c.(metrics.LossCounter); ok {
		return counting{t, counter}
	}
	return t
}

// counting is traced around a client that counts lost locks. Behind any other, the call's report leads to the counter.
type counting struct {
	*traced
	metrics.LossCounter
}

type traced struct {
	client.Client
	tracer trace.Tracer
	clock  clock.Clock

	mu struct {
		sync.Mutex
		holds map[int64]*hold // by token: no two grants of a cluster have the same
	}
}

// hold is the span of a grant. Its timer ends it if nobody releases the lock.
type hold struct {
	span     trace.Span
	timer    clock.Timer
	expires  time.Time
	renewals int // under way
}

// These methods are for package clientenv, which does not look behind a mutex.
func (t *traced) Clock() clock.Clock               { return t.clock }
func (t *traced) InstanceName() string             { return clientenv.Instance(t.Client) }
func (t *traced) Logger() *slog.Logger             { return clientenv.OwnLogger(t.Client) }
func (t *traced) LeaderTerms() callctx.LeaderTerms { return clientenv.LeaderTerms(t.Client) }

func (t *traced) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req == nil {
		return t.Client.Acquire(ctx, req)
	}
	isRecord := strings.HasSuffix(req.LockID, input.DoneSuffix)
	hasParent := trace.SpanContextFromContext(ctx).IsValid()
	if !hasParent && (isRecord || clientenv.IsBackground(ctx)) { // each of its spans would be a trace of its own
		return t.Client.Acquire(ctx, req)
	}
	names := trace.WithAttributes(lockKey.String(strings.Clone(req.LockID)), clientKey.String(strings.Clone(req.ClientID)))
	waiting, wait := t.tracer.Start(ctx, "raftlock.wait", names, trace.WithSpanKind(trace.SpanKindClient))
	res, err := t.Client.Acquire(inject(waiting), req)
	if err != nil || res == nil || res.Lock == nil {
		describeFailure(wait, err)
		wait.End()
		return res, err
	}
	token := tokenKey.Int64(res.Lock.Version)
	wait.SetAttributes(token)
	wait.End()
	if isRecord { // it is meant to expire
		return res, nil
	}
	t.begin(ctx, res.Lock, max(callctx.OptionsOf(ctx).Report.TTL(req.TTL), res.Remaining), names, trace.WithAttributes(token))
	t.extend(res.Lock, 0) // a repeat may tell a later end
	return res, nil
}

func describeFailure(wait trace.Span, err error) {
	if err != nil {
		wait.SetStatus(codes.Error, err.Error())
	}
	if e, ok := errors.AsType[*client.ClientError](err); ok && e.Details["owner_id"] != "" {
		wait.SetAttributes(holderKey.String(e.Details["owner_id"]))
	}
}

func (t *traced) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	if req == nil {
		return t.Client.Renew(ctx, req)
	}
	defer t.renewing(req.Version)()
	res, err := t.Client.Renew(t.within(ctx, req.Version), req)
	if isOver(err) {
		t.end(req.Version, "lost")
	} else if err == nil && res != nil && res.Lock != nil {
		t.extend(res.Lock, req.NewTTL)
	}
	return res, err
}

func (t *traced) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if req == nil {
		return t.Client.Release(ctx, req)
	}
	res, err := t.Client.Release(t.within(ctx, req.Version), req)
	if isOver(err) {
		t.end(req.Version, "lost")
	} else if err == nil {
		t.end(req.Version, "released")
	}
	return res, err
}

func (t *traced) Close() error {
	t.mu.Lock()
	holds := t.mu.holds
	t.mu.holds = map[int64]*hold{}
	t.mu.Unlock()
	for _, h := range holds {
		h.end("closed")
	}
	return t.Client.Close()
}

// isOver reports whether a call was refused because its grant has ended.
func isOver(err error) bool {
	return errors.Is(err, client.ErrNotLockOwner) || errors.Is(err, client.ErrVersionMismatch) || errors.Is(err, client.ErrLockNotFound)
}

// begin starts the span of a grant, unless it has one: a holder may acquire again.
func (t *traced) begin(ctx context.Context, lock *client.Lock, ttl time.Duration, options ...trace.SpanStartOption) {
	t.mu.Lock()
	defer t.mu.Unlock()
	token := lock.Version
	if t.mu.holds[token] != nil {
		return
	}
	if _, span := t.tracer.Start(ctx, "raftlock.hold", options...); span.IsRecording() {
		left := cmp.Or(t.left(lock, ttl), usualTTL)
		t.mu.holds[token] = &hold{span: span, timer: t.clock.AfterFunc(left, func() { t.expire(token) }), expires: t.clock.Now().Add(left)}
	}
}

// extend moves the end of a grant's span to later, never to sooner.
func (t *traced) extend(lock *client.Lock, ttl time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	left := t.left(lock, ttl)
	if h, end := t.mu.holds[lock.Version], t.clock.Now().Add(left); h != nil && end.After(h.expires) {
		h.expires = end
		h.timer.Reset(left)
	}
}

// renewing keeps the span of a grant from expiring until done is called. A renewal may wait for
// a leader, while the TTL is paused.
func (t *traced) renewing(token int64) (done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.mu.holds[token]
	if h == nil {
		return func() {}
	}
	h.renewals++
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if h.renewals--; t.mu.holds[token] == h {
			h.timer.Reset(h.expires.Sub(t.clock.Now()))
		}
	}
}

// expire ends the span of a grant, unless a renewal is under way.
func (t *traced) expire(token int64) {
	t.mu.Lock()
	h := t.mu.holds[token]
	over := h != nil && h.renewals == 0
	t.mu.Unlock()
	if over {
		t.end(token, "expired")
	}
}

// left is how long a grant may last that was just given or renewed for ttl. ExpiresAt can be much
// too early: it counts from before the call, which may have waited for a leader.
func (t *traced) left(lock *client.Lock, ttl time.Duration) time.Duration {
	return max(lock.ExpiresAt.Sub(t.clock.Now()), ttl)
}

// within returns the context for a call about a grant: the member's span becomes a
// child of the hold.
func (t *traced) within(ctx context.Context, token int64) context.Context {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.mu.holds[token]; h != nil {
		ctx = trace.ContextWithSpan(ctx, h.span)
	}
	return inject(ctx)
}

func (t *traced) end(token int64, how string) {
	t.mu.Lock()
	h := t.mu.holds[token]
	delete(t.mu.holds, token)
	t.mu.Unlock()
	if h != nil {
		h.end(how)
	}
}

func (h *hold) end(how string) {
	h.timer.Stop()
	h.span.SetAttributes(endKey.String(how))
	if how != "released" {
		h.span.SetStatus(codes.Error, "the lock was not released: "+how)
	}
	h.span.End()
}
