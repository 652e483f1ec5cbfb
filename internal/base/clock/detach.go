package clock

import (
	"context"
	"time"
)

// detachShare is the part of its time by which a detached context may end early.
const detachShare = 500

// timeout is shared by the contexts that were detached at about the same time.
type timeout struct {
	context.Context
	due    time.Time
	cancel context.CancelFunc // is never called: the timer frees it
}

type detached struct {
	*timeout
	values context.Context
}

// Value asks the timeout first: package context finds the nearest cancellation in this way.
func (d *detached) Value(key any) any {
	if own := d.timeout.Value(key); own != nil {
		return own
	}
	return d.values.Value(key)
}

// Detach returns a context that has only the values of ctx, and ends after d, or 0.2 % sooner.
// On a shared clock, many such contexts need one timer, and cancel does not end them.
func (c Clock) Detach(ctx context.Context, d time.Duration) (_ context.Context, cancel func()) {
	if c.agenda == nil || c.warp != nil {
		return c.WithTimeout(context.WithoutCancel(ctx), d)
	}
	t, due := c.agenda.timeout.Load(), time.Now().Add(d)
	if t == nil || due.Before(t.due) || due.Sub(t.due) > d/detachShare {
		t = &timeout{due: due}
		t.Context, t.cancel = context.WithDeadline(context.Background(), due)
		c.agenda.timeout.Store(t)
	}
	return &detached{t, ctx}, func() {}
}
