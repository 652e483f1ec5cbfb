package clientenv

import (
	"context"
	"log/slog"
	"sync/atomic"
)

// Log finds the logger for a long-running call, such as a scheduled job, behind any wrapper.
// Its methods may be called concurrently.
type Log struct {
	client  any
	outer   *Log // of the call that this one is a part of; may be nil
	reached atomic.Pointer[any]
}

type logKey struct{}

// WithLog returns the context for the calls through client, and the Log that learns from them.
func WithLog(ctx context.Context, client any) (context.Context, *Log) {
	outer, _ := ctx.Value(logKey{}).(*Log)
	l := &Log{client: client, outer: outer}
	return context.WithValue(ctx, logKey{}, l), l
}

// Reached notes that a call has arrived at a client of this module. Only the first one counts,
// because the user's work may pass the context to other clients.
func Reached(call context.Context, client any) {
	for l, _ := call.Value(logKey{}).(*Log); l != nil && l.reached.Load() == nil; l = l.outer {
		l.reached.CompareAndSwap(nil, new(client))
	}
}

// Logger never returns nil.
func (l *Log) Logger() *slog.Logger {
	if reached := l.reached.Load(); reached != nil {
		return Logger(l.client, *reached)
	}
	return Logger(l.client, nil)
}
