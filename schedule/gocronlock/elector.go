package gocronlock

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/raftlock/raftlock/client"
)

// ErrNotLeader is returned by IsLeader while this instance does not lead. gocron skips the tick.
var ErrNotLeader = errors.New("this instance does not lead")

// Elector lets one scheduler run all jobs. Give a new(Elector) to gocron.WithDistributedElector,
// and call Run in a goroutine. If the leader dies, all ticks are skipped until its lock expires.
type Elector struct {
	hold atomic.Pointer[context.Context] // of the last time that this instance has led
}

// Run competes for the lock name until ctx ends. Its options and errors are those of client.Lead.
// Shut the scheduler down before you end ctx, so that the next leader's runs do not overlap its own.
func (e *Elector) Run(ctx context.Context, c client.RaftLockClient, name string, opts ...client.HoldOption) error {
	return client.Lead(ctx, c, name, func(held context.Context, _ int64) error {
		e.hold.Store(&held)
		<-held.Done()
		return ctx.Err()
	}, opts...)
}

// IsLeader implements gocron.Elector. It makes no call to the cluster.
func (e *Elector) IsLeader(context.Context) error {
	if held := e.hold.Load(); held == nil || (*held).Err() != nil {
		return ErrNotLeader
	}
	return nil
}
