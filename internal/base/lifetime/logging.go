package lifetime

import (
	"context"
	"log/slog"
	"sync/atomic"
)

// IsLogging reports whether a goroutine of the member is in its host's logger. That may block.
func (l *Lifetime) IsLogging() bool { return l.logging.Load() > 0 }

// counted is the host's handler. It counts the goroutines that are in it.
type counted struct {
	slog.Handler
	inside *atomic.Int32
}

func (c counted) Handle(ctx context.Context, r slog.Record) error {
	c.inside.Add(1)
	defer c.inside.Add(-1)
	return c.Handler.Handle(ctx, r)
}

func (c counted) WithAttrs(attrs []slog.Attr) slog.Handler {
	return counted{c.Handler.WithAttrs(attrs), c.inside}
}

func (c counted) WithGroup(name string) slog.Handler {
	return counted{c.Handler.WithGroup(name), c.inside}
}
