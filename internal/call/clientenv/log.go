package clientenv

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/loglimit"
)

// Log finds the logger for a long-running call, such as a scheduled job, behind any wrapper.
// Its methods may be called concurrently.
type Log struct {
	client  any
	begun   time.Time
	outer   *Log // of the call that this one is a part of; may be nil
	reached atomic.Pointer[any]
	awaited atomic.Pointer[string] // the name of the call or part that has logged a holder
}

type logKey struct{}

// WithLog returns the context for the calls through client, and the Log that learns from them.
func WithLog(ctx context.Context, client any) (context.Context, *Log) {
	outer, _ := ctx.Value(logKey{}).(*Log)
	l := &Log{client: client, begun: time.Now(), outer: outer}
	return context.WithValue(ctx, logKey{}, l), l
}

// IsBackground reports whether a call is a part of a long-running one, such as a job, a leader or a group.
func IsBackground(call context.Context) bool { return call.Value(logKey{}) != nil }

// Reached notes that a call has arrived at a client of this module. Only the first one counts,
// because the user's work may pass the context to other clients.
func Reached(call context.Context, client any) {
	for l, _ := call.Value(logKey{}).(*Log); l != nil && l.reached.Load() == nil; l = l.outer {
		l.reached.CompareAndSwap(nil, new(client))
	}
}

// Logger never returns nil.
func (l *Log) Logger() *slog.Logger { return Logger(l.client, l.reachedClient()) }

func (l *Log) reachedClient() any {
	if reached := l.reached.Load(); reached != nil {
		return *reached
	}
	return nil
}

// TellStop logs why a call has ended, because a go statement drops its result, and returns err. Only a shutdown is
// silent: a cancellation, or closed, the error of a closed client, unless the call has only just begun.
func (l *Log) TellStop(ctx context.Context, kind, name string, err, closed error) error {
	isShutdown := ctx.Err() != nil || errors.Is(err, closed) && time.Since(l.begun) > time.Second
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		l.Logger().WarnContext(ctx, "the "+kind+" has ended on this instance at the deadline of its context; to keep it running, pass a context without one", kind, name)
	case err != nil && !isShutdown:
		l.Logger().ErrorContext(ctx, "this instance cannot run the "+kind+"; fix the error and restart it", kind, name, "error", err)
	}
	return err
}

// OutageLogging is a client of this module. All its calls meet the same outage, so they share a limit for those warnings.
type OutageLogging interface{ OutageLog() *loglimit.Limiter }

// WarnOfOutage logs that a call goes on although the cluster does not serve it. The arguments are those of Logger.
func WarnOfOutage(ctx context.Context, client, reached any, message string, args ...any) {
	logger := Logger(client, reached)
	if c, ok := reached.(OutageLogging); ok {
		c.OutageLog().WarnRarely(ctx, logger, Clock(reached).Now(), message, args...)
		return
	}
	logger.WarnContext(ctx, message, args...)
}

// WarnOfOutage is the function of that name, for this call.
func (l *Log) WarnOfOutage(ctx context.Context, message string, args ...any) {
	WarnOfOutage(ctx, l.client, l.reachedClient(), message, args...)
}

// WantsHolder reports whether TellHolder would write a record.
func (l *Log) WantsHolder(ctx context.Context, name string) bool {
	for call := l; call != nil; call = call.outer {
		if awaited := call.awaited.Load(); awaited != nil && *awaited == name {
			return false
		}
	}
	return l.Logger().Enabled(ctx, slog.LevelInfo)
}

// TellHolder logs whose lock the call with that name waits for. It does so once, also for the calls
// that this one is a part of, because a job waits at many of its runs.
func (l *Log) TellHolder(ctx context.Context, name, lock, holder string, expires time.Time) {
	if !l.WantsHolder(ctx, name) {
		return
	}
	for call := l; call != nil; call = call.outer {
		call.awaited.Store(&name)
	}
	l.Logger().InfoContext(ctx, "waiting for a lock, until its holder releases it or lets it expire", "lock", lock, "holder", holder, "expires", expires)
}
