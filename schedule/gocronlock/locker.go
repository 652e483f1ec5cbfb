package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/clientenv"
)

// ErrRepeatedTick means that a [Locker] was asked for the same job name twice within its window,
// and skipped the second tick. Give each job its own gocron.WithName, and choose a window shorter
// than its interval. Job.RunNow can also cause this error.
var ErrRepeatedTick = errors.New("jobs share a name, or the window is too long: give each job its own gocron.WithName, and a window below its interval")

var errNilClient = fmt.Errorf("%w: the client must not be nil", client.ErrInvalidArgument)

// Locker is a gocron.Locker that lets one scheduler run each tick of a job. It skips a tick if the
// previous run is still in progress.
type Locker struct {
	client client.RaftLockClient
	prefix string
	window time.Duration
	opts   []client.HoldOption

	mu    sync.Mutex
	ticks map[string]time.Time // the last of each name
	swept time.Time
}

// NewLocker returns a locker for gocron.WithDistributedLocker or WithDistributedJobLocker.
// The names of a job's locks begin with prefix and the job's name. The options are those of
// client.Hold, but a locker never waits.
//
// Each job must have its own gocron.WithName. Otherwise gocron names it after its function, and
// only one of the jobs with that function runs. The locker then logs ErrRepeatedTick
// and returns it.
//
// After a run starts, all ticks of that job within window count as the same tick. Choose half of
// the job's shortest interval, and at least 1 s. The schedulers must fire less than half a window
// apart, so use gocron.CronJob, or align a DurationJob with gocron.WithStartAt.
//
// With a policy, give all schedulers the same identity, as for client.Once.
func NewLocker(c client.RaftLockClient, prefix string, window time.Duration, opts ...client.HoldOption) (*Locker, error) {
	switch {
	case c == nil:
		return nil, errNilClient
	case window < time.Second:
		return nil, fmt.Errorf("%w: the window %v must be at least 1s", client.ErrInvalidArgument, window)
	}
	return &Locker{client: c, prefix: strings.Clone(prefix), window: window, opts: append(slices.Clone(opts), client.NoWait()), ticks: map[string]time.Time{}}, nil
}

// Lock implements gocron.Locker. It returns client.ErrLockHeld if another scheduler has
// this tick, or still runs the job. It logs all other errors, because
// gocron drops them unless the job has a gocron.AfterLockError listener. In an outage, it logs only a few a minute.
func (l *Locker) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	ctx, log := clientenv.WithLog(ctx, l.client)
	key = strings.Clone(key)
	repeated := l.noteTick(key)
	held, err := l.acquire(ctx, l.prefix+key, repeated)
	if repeated {
		log.Logger().Warn("gocron tick skipped: the job was due twice within the locker's window", "job", key, "error", ErrRepeatedTick)
	}
	if err == nil {
		return lock{held, key, log}, nil
	}
	const skipped = "gocron tick skipped: cannot acquire the job's lock"
	switch {
	case errors.Is(err, client.ErrLockHeld), ctx.Err() == context.Canceled:
	case isOutage(err):
		log.WarnOfOutage(ctx, skipped, "job", key, "error", err)
	default:
		log.Logger().Warn(skipped, "job", key, "error", err)
	}
	return nil, err
}

// isOutage reports whether the ticks of all other jobs fail in the same way.
func isOutage(err error) bool {
	causes := []error{client.ErrUnavailable, client.ErrLeaderUnavailable, client.ErrTimeout, client.ErrOutcomeUnknown, context.DeadlineExceeded}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

func (l *Locker) acquire(ctx context.Context, name string, repeated bool) (*client.Held, error) {
	// A call that outlasted the window would count as a new tick.
	ctx, cancel := context.WithTimeout(ctx, l.window/2)
	defer cancel()
	// The job's lock is not enough: a short run releases it before a slower clock ticks.
	period := l.window * 10 / 9 // Once suppresses runs for nine tenths of it
	first, err := client.Once(ctx, l.client, name+":tick", period, func(context.Context, int64) error { return nil }, l.opts...)
	if err == nil && !first {
		err = fmt.Errorf("job %q had a tick within the last %v: %w", name, l.window, client.ErrLockHeld)
	}
	if repeated && errors.Is(err, client.ErrLockHeld) {
		err = fmt.Errorf("%w: %w", err, ErrRepeatedTick)
	}
	if err != nil {
		return nil, err
	}
	return client.Hold(ctx, l.client, name, l.opts...)
}

// noteTick reports whether this locker has had a tick of the name within its window.
func (l *Locker) noteTick(key string) (repeated bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Sub(l.swept) > l.window {
		maps.DeleteFunc(l.ticks, func(_ string, tick time.Time) bool { return now.Sub(tick) >= l.window })
		l.swept = now
	}
	repeated = now.Sub(l.ticks[key]) < l.window
	l.ticks[key] = now
	return repeated
}

type lock struct {
	held *client.Held
	job  string
	log  *clientenv.Log
}

// Unlock implements gocron.Lock. gocron drops its error, too.
func (l lock) Unlock(ctx context.Context) error {
	err := l.held.Release(ctx)
	if err != nil {
		l.log.Logger().Warn("gocron job did not release its lock; if the lock was lost, runs may have overlapped", "job", l.job, "error", err)
	}
	return err
}
