package recipes

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// migrated is the program of docs/guides/locks.md and docs/guides/migration.md.
// Its other versions are in bench/migration_test.go.
func migrated(ctx context.Context, locks client.RaftLockClient, work func(context.Context) error) error {
	return client.Do(ctx, locks, "invoices", func(ctx context.Context, token int64) error {
		return work(ctx) // ctx ends if the lock is lost
	}, client.WithTTL(30*time.Second))
}

func TestMigratedProgramWaitsAndRenews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var workers crowd
		together(t, 3, func(_ int, locks *testcluster.Client) error {
			return migrated(t.Context(), locks, func(ctx context.Context) error {
				time.Sleep(40 * time.Second) // longer than the TTL
				return errors.Join(workers.work(ctx, 0), ctx.Err())
			})
		})
		if workers.all != 3 || workers.most != 1 {
			t.Errorf("%d have worked, %d at a time", workers.all, workers.most)
		}
	})
}

// The page tells what replaces ErrNotObtained, and that a lock is not reentrant.
func TestHolderCannotTakeItsLockAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 1).Client()
		err := migrated(t.Context(), locks, func(ctx context.Context) error {
			for want, option := range map[error]client.HoldOption{client.ErrLockHeld: client.NoWait(), client.ErrTimeout: client.WithWait(time.Second)} {
				if err := client.Do(ctx, locks, "invoices", new(crowd).work, option); !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}
