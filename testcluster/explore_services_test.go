package testcluster_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// plantedService is a small service with a locking bug that can be switched off.
type plantedService func(ctx context.Context, locks client.Client, db *database, bug bool) error

var plantedServices = map[string]plantedService{
	"no_token": func(ctx context.Context, locks client.Client, db *database, bug bool) error {
		return repeatLocked(ctx, locks, func(ctx context.Context, token int64) error {
			return db.increment(ctx, unless(bug, token), unless(bug, token))
		})
	},
	"token_only_at_the_write": func(ctx context.Context, locks client.Client, db *database, bug bool) error {
		return repeatLocked(ctx, locks, func(ctx context.Context, token int64) error {
			return db.increment(ctx, unless(bug, token), token)
		})
	},
	"job_not_idempotent": func(ctx context.Context, locks client.Client, db *database, bug bool) error {
		return schedule.Run(ctx, locks, "bill", "@every 20s", func(ctx context.Context, due time.Time, token int64) error {
			return db.transact(ctx, token, func() {
				if !db.billed[due.Unix()] || bug {
					db.billed[due.Unix()] = true
					db.value++
				}
				db.want = len(db.billed)
			})
		})
	},
	"leader_flag": func(ctx context.Context, locks client.Client, db *database, bug bool) error {
		var leads atomic.Bool
		go repeat(ctx, func() {
			if leads.Load() {
				_ = db.increment(ctx, 0, 0)
			}
		})
		return client.Lead(ctx, locks, "leader", func(ctx context.Context, token int64) error {
			if !bug {
				return repeat(ctx, func() { _ = db.increment(ctx, token, token) })
			}
			leads.Store(true)
			defer leads.Store(false)
			<-ctx.Done()
			return nil
		})
	},
	"state_cached_across_grants": func(ctx context.Context, locks client.Client, db *database, bug bool) error {
		var cached int
		return client.Lead(ctx, locks, "leader", func(ctx context.Context, token int64) error {
			stored, err := db.read(ctx, token)
			if cached == 0 || !bug {
				cached = stored
			}
			return repeat(ctx, func() {
				if err == nil && db.write(ctx, token, cached+1) == nil {
					cached++
				}
			})
		})
	},
	// The token protects the store here, but the service has reported a write that is then refused.
	"write_after_Do": func(ctx context.Context, locks client.Client, db *database, bug bool) error {
		return repeat(ctx, func() {
			var writer sync.WaitGroup
			var failure error
			err := client.Do(ctx, locks, "counter", func(ctx context.Context, token int64) error {
				writer.Go(func() { failure = db.transact(ctx, token, func() { db.value++; db.want++ }) })
				if bug {
					return nil
				}
				writer.Wait()
				return failure
			})
			writer.Wait()
			if err == nil && errors.Is(failure, fence.ErrStale) {
				_ = db.transact(context.Background(), 0, func() { db.want++ })
			}
		})
	},
	"no_token_under_mutex": func(ctx context.Context, locks client.Client, db *database, bug bool) error {
		set := mutex.New(locks, mutex.Keep(time.Second))
		defer set.Close(context.WithoutCancel(ctx))
		return repeat(ctx, func() {
			_ = set.Do(ctx, "counter", func(ctx context.Context, token int64) error {
				return db.increment(ctx, unless(bug, token), unless(bug, token))
			})
		})
	},
	"no_token_under_Spread": func(ctx context.Context, locks client.Client, db *database, bug bool) error {
		return group.Spread(ctx, locks, "shop", []string{"counter"}, func(ctx context.Context, _ string, token int64) error {
			return repeat(ctx, func() { _ = db.increment(ctx, unless(bug, token), unless(bug, token)) })
		})
	},
	"no_transaction_under_DoWithLock": func(ctx context.Context, locks client.Client, db *database, bug bool) error {
		return repeat(ctx, func() {
			_ = client.DoWithLock(ctx, locks, "counter", "worker", 10*time.Second, func(ctx context.Context) error {
				if bug {
					return db.increment(ctx, 0, 0)
				}
				return db.transact(ctx, 0, func() { db.value++; db.want++ })
			})
		})
	},
}

// scenario checks the service's progress after the faults, and its final state.
func (serve plantedService) scenario(bug bool) func(*testing.T, *testcluster.Scenario) {
	return func(t *testing.T, s *testcluster.Scenario) {
		db := &database{billed: map[int64]bool{}}
		s.OnRecovered(func() {
			before, _ := db.read(t.Context(), 0)
			time.Sleep(25 * time.Second)
			if after, _ := db.read(t.Context(), 0); after == before {
				t.Error("no progress after the faults")
			}
		})
		s.Run(3, func(ctx context.Context, p *testcluster.Process) error { return serve(ctx, p.Client(), db, bug) })
		_ = db.transact(t.Context(), 0, func() {
			if db.value != db.want {
				t.Errorf("%s: it is %d, want %d", corrupted, db.value, db.want)
			}
		})
	}
}

const corrupted = "the counter is wrong"

func unless(bug bool, token int64) int64 {
	if bug {
		return 0
	}
	return token
}

func repeat(ctx context.Context, work func()) error {
	for ctx.Err() == nil {
		work()
		select {
		case <-ctx.Done():
		case <-time.After(2 * time.Second):
		}
	}
	return ctx.Err()
}

func repeatLocked(ctx context.Context, locks client.Client, work func(context.Context, int64) error) error {
	return repeat(ctx, func() { _ = client.Do(ctx, locks, "counter", work) })
}

// database has a counter. It refuses a token below the greatest that it has seen; 0 is no token.
type database struct {
	mu          sync.Mutex
	token       int64
	value, want int
	billed      map[int64]bool
}

func (db *database) transact(ctx context.Context, token int64, do func()) error {
	if err := testcluster.Step(ctx); err != nil {
		return err
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	if token != 0 && token < db.token {
		return fence.ErrStale
	}
	db.token = max(db.token, token)
	do()
	return nil
}

func (db *database) read(ctx context.Context, token int64) (value int, err error) {
	err = db.transact(ctx, token, func() { value = db.value })
	return value, err
}

func (db *database) write(ctx context.Context, token int64, value int) error {
	return db.transact(ctx, token, func() { db.value = value; db.want++ })
}

func (db *database) increment(ctx context.Context, readToken, writeToken int64) error {
	value, err := db.read(ctx, readToken)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	return db.write(ctx, writeToken, value+1)
}
