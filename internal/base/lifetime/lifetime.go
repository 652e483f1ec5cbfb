package lifetime

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/errtext"
)

// ErrClosed is why a member ends that was closed.
var ErrClosed = errtext.New("member is closed")

// ErrPanicked is in the error of a member that has ended by a panic.
var ErrPanicked = errors.New("member panicked")

// Lifetime is what the goroutines of one member share. All methods may be called
// concurrently.
type Lifetime struct {
	Clock  clock.Clock
	Logger *slog.Logger
	// Ctx ends when the member is to end. Its cause says why.
	Ctx context.Context

	cancel context.CancelCauseFunc
	work   sync.WaitGroup
	mu     sync.Mutex
	ended  bool // no goroutine may join work any more

	logging atomic.Int32
}

// New begins the life of a member.
func New(c clock.Clock, logger *slog.Logger) *Lifetime {
	l := &Lifetime{Clock: c}
	l.Logger = slog.New(counted{logger.Handler(), &l.logging})
	l.Ctx, l.cancel = context.WithCancelCause(context.Background())
	return l
}

// End ends the member because of err. Only the first call counts.
func (l *Lifetime) End(err error) { l.cancel(err) }

// Go runs do in a goroutine that wait waits for. A panic in it ends the member. After
// wait was called, spawn does nothing and returns false.
func (l *Lifetime) Go(what string, do func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return false
	}
	l.work.Go(func() {
		if err := l.Guard(func() error { do(); return nil }); err != nil {
			l.End(fmt.Errorf("%s: %w", what, err))
		}
	})
	return true
}

// Wait returns when all goroutines of spawn have ended.
func (l *Lifetime) Wait() {
	l.mu.Lock()
	l.ended = true
	l.mu.Unlock()
	l.work.Wait()
}

// Guard turns a panic into an error. A broken invariant must end the member, not its host.
func (l *Lifetime) Guard(run func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			l.Logger.Error("panic", "value", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("%w: %v", ErrPanicked, p)
		}
	}()
	return run()
}

// Pause waits for d, or until the member ends. If ctx ends first, it returns ctx's error.
func (l *Lifetime) Pause(ctx context.Context, d time.Duration) error {
	timer := l.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-l.Ctx.Done():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
