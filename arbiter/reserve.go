package arbiter

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	statementTimeout = 30 * time.Second
	closeTimeout     = 2 * time.Second // some drivers ignore a context while the network is down
)

// A reserve keeps one connection of a pool between calls, so that the application cannot take them all,
// neither in the pool nor on the server.
//
// Drivers close a connection to cancel its statement. But a slow database also exhausts the pool,
// and the application would get the free slot. So a call whose context ends leaves its statement
// running, until another connection can take its place.
type reserve struct {
	pool      pool
	idle      chan *connection // holds at most one
	abandoned atomic.Pointer[statement]
}

type statement struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

// run calls fn with a connection. If it returns an error, fn may still be running.
func (r *reserve) run(ctx context.Context, fn func(context.Context, *connection) error) error {
	conn, err := r.take(ctx)
	if err != nil {
		return err
	}
	keep := r.pool.canSpare()
	work, cancel := context.WithTimeout(context.WithoutCancel(ctx), statementTimeout)
	s := &statement{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		defer cancel()
		s.err = fn(work, conn)
		usable := keep && (s.err == nil || conn.PingContext(work) == nil) && work.Err() == nil
		if !usable || !r.put(conn) {
			_ = conn.Close() // the pool drops it if it is broken
		}
	}()
	select {
	case <-s.done:
		return s.err
	case <-ctx.Done():
	}
	r.abandon(s)
	if !keep {
		cancel()
	}
	return fmt.Errorf("the database did not answer in time: %w", ctx.Err())
}

// take returns the reserved connection, or one of the pool, whichever is free first.
func (r *reserve) take(ctx context.Context) (*connection, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	select {
	case conn := <-r.idle:
		if !r.pool.isQuiet() {
			return conn, nil
		}
		_ = conn.Close() // nobody competes for it, so let the pool check its health and its lifetime
	default:
	}
	wait, stop := context.WithCancel(ctx)
	defer stop()
	opened, failed := make(chan *connection), make(chan error, 1)
	go func() { // lib/pq ignores the context during a login
		conn, err := r.pool.connect(wait)
		if err != nil {
			failed <- err
			return
		}
		select {
		case opened <- conn:
		case <-wait.Done():
			_ = conn.Close()
		}
	}()
	select {
	case conn := <-r.idle:
		return conn, nil
	case conn := <-opened:
		return conn, nil
	case err := <-failed:
		return nil, r.pool.explain(err)
	case <-ctx.Done():
		return nil, r.pool.explain(fmt.Errorf("no connection to the database in time: %w", ctx.Err()))
	}
}

// put reports whether conn has become the reserved connection. It takes the place of an abandoned
// statement's connection. Close may still have to wait for that statement, so it stays on record.
func (r *reserve) put(conn *connection) bool {
	if s := r.abandoned.Load(); s != nil {
		s.cancel()
	}
	select {
	case r.idle <- conn:
		return true
	default:
		return false
	}
}

// abandon lets s run on without its caller. It cancels the previous such statement, and returns it.
func (r *reserve) abandon(s *statement) *statement {
	previous := r.abandoned.Swap(s)
	if previous != nil {
		previous.cancel()
	}
	return previous
}

// Close frees the reserved connection. The next call reserves one again.
func (r *reserve) Close() error {
	if s := r.abandon(nil); s != nil {
		select {
		case <-s.done:
		case <-time.After(closeTimeout):
		}
	}
	select {
	case conn := <-r.idle:
		return conn.Close()
	default:
		return nil
	}
}
