package sqldriver

import (
	"context"
	"sync"
	"time"
)

// deadline is that of a net.Conn. It can be moved while a call waits. The zero value never passes.
type deadline struct {
	mu      sync.Mutex
	current context.Context
	expire  context.CancelFunc
	timer   *time.Timer
}

// context returns one that is cancelled when the deadline passes.
func (d *deadline) context() context.Context {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current == nil {
		d.renew()
	}
	return d.current
}

func (d *deadline) renew() { d.current, d.expire = context.WithCancel(context.Background()) }

func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil && !d.timer.Stop() {
		d.expire() // its function may not have run yet
	}
	d.timer = nil
	if d.current == nil || d.current.Err() != nil {
		d.renew()
	}
	switch left := time.Until(t); {
	case t.IsZero():
	case left <= 0:
		d.expire()
	default:
		d.timer = time.AfterFunc(left, d.expire)
	}
}
