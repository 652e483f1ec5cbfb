package walstore

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/raftlock/raftlock/internal/base/runqueue"
)

// noNextSegment is what etcd logs if it cannot allocate the next segment. It never tries again.
const noNextSegment = "failed to preallocate space when creating a new WAL"

// newZap returns the logger that etcd's code gets. What it calls fatal must not
// end the process: Fatal panics like Panic does, and guard turns both into
// errors. (zap's own silent logger exits.) It sets allocationFailed at noNextSegment.
func newZap(log *slog.Logger, allocationFailed *atomic.Bool) *zap.Logger {
	return zap.New(slogCore{log, allocationFailed}, zap.WithFatalHook(zapcore.WriteThenPanic))
}

// slogCore passes zap's entries on to slog.
type slogCore struct {
	log              *slog.Logger
	allocationFailed *atomic.Bool
}

func (c slogCore) Enabled(level zapcore.Level) bool {
	return level >= zapcore.ErrorLevel || c.log.Enabled(context.Background(), slogLevel(level))
}

func (c slogCore) With(fields []zapcore.Field) zapcore.Core {
	return slogCore{c.log.With(slogArgs(fields)...), c.allocationFailed}
}

func (c slogCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.Enabled(entry.Level) {
		return checked.AddCore(entry, c)
	}
	return checked
}

func (c slogCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	message := "wal: " + entry.Message
	if entry.Message == noNextSegment {
		c.allocationFailed.Store(true)
		message += "; free disk space, or this member will fail when its current segment is full"
	}
	if entry.Message == "slow fdatasync" && runqueue.Delay() >= runqueue.Busy {
		message += "; the host is busy, so the cause may be the CPU and not the disk"
	}
	c.log.Log(context.Background(), slogLevel(entry.Level), message, slogArgs(fields)...)
	return nil
}

func (c slogCore) Sync() error { return nil }

func slogLevel(level zapcore.Level) slog.Level {
	switch {
	case level <= zapcore.DebugLevel:
		return slog.LevelDebug
	case level == zapcore.InfoLevel:
		return slog.LevelInfo
	case level == zapcore.WarnLevel:
		return slog.LevelWarn
	default:
		return slog.LevelError
	}
}

func slogArgs(fields []zapcore.Field) []any {
	args := make([]any, 0, len(fields))
	for _, field := range fields {
		one := zapcore.NewMapObjectEncoder()
		field.AddTo(one)
		for key, value := range one.Fields { // one field each
			args = append(args, slog.Any(key, value))
		}
	}
	return args
}

// guard calls into etcd's code and returns its panics as errors: a library
// does not end its host.
func guard(act string, call func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%s: panic: %v", act, r)
		}
	}()
	if err := call(); err != nil {
		return fmt.Errorf("%s: %w", act, err)
	}
	return nil
}
