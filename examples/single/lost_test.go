package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// serve is the service that docs/guides/first-steps.md tests. It works until it is told to stop.
func serve(ctx context.Context, locks client.RaftLockClient) error {
	return client.Do(ctx, locks, "invoices", func(ctx context.Context, _ int64) error {
		<-ctx.Done()
		return ctx.Err()
	})
}

func TestServeStopsWhenItLosesTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // virtual time; use this inner t
		cluster := testcluster.New(t, 3)
		locks, done := cluster.Client(), make(chan error)
		go func() { done <- serve(t.Context(), locks) }()
		synctest.Wait() // serve holds the lock

		locks.Cut()
		if err := <-done; !errors.Is(err, client.ErrLockLost) {
			t.Errorf("serve returned %v", err)
		}
	})
}
