package e2e

import (
	"context"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/client"
)

// What a customer does with And, Lead, Once and Watch. Their calls go into its journal.

// linger is work that ends with its context, or after a while.
func (w *worker) linger(ctx context.Context, _ int64) error {
	select {
	case <-ctx.Done():
	case <-time.After(w.upTo(100 * time.Millisecond)):
	}
	return nil
}

// job takes a set of locks, leads, or runs a scheduled job.
func (w *worker) job(ctx context.Context, lock string) {
	ttl := client.WithTTL(w.ttl())
	switch w.d.IntN(3) {
	case 0:
		_ = client.Do(ctx, w.c, lock, w.linger, ttl, client.And(w.lock(w.d)), client.WithWait(3*time.Second))
	case 1:
		_ = client.Lead(ctx, w.c, lock, w.linger, ttl)
	default:
		_, _ = client.Once(ctx, w.c, lock, time.Second, w.linger, ttl, client.WithWait(3*time.Second))
	}
}

// watch follows one lock for an era. It returns an error if the lock goes back to an older
// state, which the journal cannot show: Watch makes some states up from missing locks.
func (s *customer) watch(lock string) error {
	ctx, cancel := context.WithTimeout(context.Background(), era)
	defer cancel()
	last := &client.LockInfo{}
	for now, err := range client.Watch(ctx, s.c, lock) {
		if err != nil {
			continue
		}
		if now.Version < last.Version || now.Version == last.Version && last.OwnerID == "" && now.OwnerID != "" {
			return fmt.Errorf("a watcher is told %+v after %+v", now, last)
		}
		last = now
	}
	return nil
}
