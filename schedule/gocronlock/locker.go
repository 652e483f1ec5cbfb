package gocronlock

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/raftlock/raftlock/client"
)

// Locker lets one scheduler run each tick of a job. It skips a tick while the job still runs.
type Locker struct {
	client client.RaftLockClient
	prefix string
	window time.Duration
	opts   []client.HoldOption
}

// NewLocker returns a locker for gocron.WithDistributedLocker or WithDistributedJobLocker.
// The names of a job's locks begin with prefix and the job's name. The options are those of
// client.Hold, but a locker never waits.
//
// All ticks within window after a start count as the same tick. Choose half the job's shortest
// interval, and at least 1 s. The schedulers must tick less than half a window apart. So use
// gocron.CronJob, or align a DurationJob with gocron.WithStartAt.
//
// With a policy, give all schedulers the same identity, as for client.Once.
func NewLocker(c client.RaftLockClient, prefix string, window time.Duration, opts ...client.HoldOption) (*Locker, error) {
	switch {
	case c == nil:
		return nil, fmt.Errorf("%w: the client must not be nil", client.ErrInvalidArgument)
	case window < time.Second:
		return nil, fmt.Errorf("%w: the window %v must be at least 1s", client.ErrInvalidArgument, window)
	}
	return &Locker{c, prefix, window, append(slices.Clone(opts), client.NoWait())}, nil
}

// Lock implements gocron.Locker. It returns client.ErrLockHeld if another scheduler has
// this tick, or still runs the job. Use gocron.AfterLockError to see other errors.
func (l *Locker) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	// A call that outlasted the window would count as a new tick.
	ctx, cancel := context.WithTimeout(ctx, l.window/2)
	defer cancel()
	// The job's lock is not enough: a short run releases it before a slower clock ticks.
	name := l.prefix + key
	first, err := client.Once(ctx, l.client, name+":tick", l.window, func(context.Context, int64) error { return nil }, l.opts...)
	if err != nil {
		return nil, err
	}
	if !first {
		return nil, fmt.Errorf("job %q had a tick within the last %v: %w", name, l.window, client.ErrLockHeld)
	}
	held, err := client.Hold(ctx, l.client, name, l.opts...)
	if err != nil {
		return nil, err
	}
	return lock{held}, nil
}

type lock struct{ held *client.Held }

// Unlock implements gocron.Lock.
func (l lock) Unlock(ctx context.Context) error { return l.held.Release(ctx) }
