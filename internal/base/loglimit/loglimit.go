// Package loglimit keeps one kind of log line from flooding the log. When a machine dies,
// ten thousand locks can expire in the same second.
//
//	limiter.Warn(logger, now, "a lock expired", "lock", name)
package loglimit

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	linesPerWindow = 10
	rareLines      = 3
	window         = time.Minute
)

// Limiter lets ten lines through in a minute. The zero value is ready. It may be used
// concurrently.
type Limiter struct {
	mu      sync.Mutex
	begun   time.Time // of the window
	lines   int       // in the window
	skipped int       // since the last line

	subjects subjects
}

// Warn logs a warning, unless there were too many. The last line before a pause has the
// attribute muted_for. The first line after it has not_logged.
func (l *Limiter) Warn(to *slog.Logger, now time.Time, message string, args ...any) {
	if more, ok := l.admit(now, linesPerWindow); ok {
		to.Warn(message, append(args, more...)...)
	}
}

// Error is Warn for an error.
func (l *Limiter) Error(to *slog.Logger, now time.Time, message string, args ...any) {
	if more, ok := l.admit(now, linesPerWindow); ok {
		to.Error(message, append(args, more...)...)
	}
}

// WarnRarely is Warn with three lines a minute. It is for lines that all say the same, as in an outage.
func (l *Limiter) WarnRarely(ctx context.Context, to *slog.Logger, now time.Time, message string, args ...any) {
	if more, ok := l.admit(now, rareLines); ok {
		to.WarnContext(ctx, message, append(args, more...)...)
	}
}

func (l *Limiter) admit(now time.Time, most int) (more []any, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lines == 0 || now.Sub(l.begun) >= window {
		l.begun, l.lines = now, 0
	}
	if l.lines >= most {
		l.skipped++
		return nil, false
	}
	if l.skipped > 0 {
		more, l.skipped = append(more, "not_logged", l.skipped), 0
	}
	if l.lines++; l.lines == most {
		more = append(more, "muted_for", (window - now.Sub(l.begun)).Round(time.Second).String())
	}
	return more, true
}
