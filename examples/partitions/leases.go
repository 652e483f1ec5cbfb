package main

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
)

// leases has the partitions that this instance owns and has loaded.
type leases struct {
	mu   sync.Mutex
	open map[string]*lease
}

// lease lets handlers work on a partition.
type lease struct {
	partition string
	token     int64
	work      context.Context // ends when handlers should finish
	aborted   context.Context // ends when they must
	handlers  sync.WaitGroup
}

type leaseHandler func(http.ResponseWriter, *http.Request, *lease)

// offer admits handlers until the work's context ends, and returns when they all have.
// They get drainLimit to finish, or are cancelled at once if the lock is lost.
func (all *leases) offer(work context.Context, partition string, token int64) {
	aborted, abort := context.WithCancel(context.Background())
	defer abort()
	l := &lease{partition: partition, token: token, work: work, aborted: aborted}
	all.mu.Lock()
	if all.open == nil {
		all.open = map[string]*lease{}
	}
	all.open[partition] = l
	all.mu.Unlock()

	<-work.Done()

	all.mu.Lock()
	delete(all.open, partition)
	all.mu.Unlock()
	if errors.Is(context.Cause(work), client.ErrLockLost) {
		abort()
	}
	defer time.AfterFunc(drainLimit, abort).Stop()
	l.handlers.Wait()
}

// serve calls handle if the partition is on offer, and reports whether it has.
func (all *leases) serve(w http.ResponseWriter, r *http.Request, partition string, handle leaseHandler) bool {
	l := all.enter(partition)
	if l == nil {
		return false
	}
	defer l.handlers.Done()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	interrupted := make(chan struct{})
	stop := context.AfterFunc(l.aborted, func() {
		defer close(interrupted)
		cancel()
		conn := http.NewResponseController(w) // a slow client must not keep the partition here
		_, _ = conn.SetWriteDeadline(time.Now()), conn.SetReadDeadline(time.Now())
	})
	defer func() {
		if !stop() {
			<-interrupted // w must not be used after the handler has returned
		}
	}()
	accept(w, r)
	handle(w, r.WithContext(ctx), l)
	return true
}

func (all *leases) enter(partition string) *lease {
	all.mu.Lock()
	defer all.mu.Unlock()
	l := all.open[partition]
	if l == nil || l.work.Err() != nil { // only the work's context says whether the lock is still held
		return nil
	}
	l.handlers.Add(1)
	return l
}
