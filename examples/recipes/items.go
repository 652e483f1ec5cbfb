package recipes

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
)

const reload = 10 * time.Second

// Shards spreads items that finish. unfinished lists them. consume returns nil when its shard is
// finished, after it has stored that with its token. For a finished shard, it returns nil at once.
//
// If a machine dies, others take its shards after the TTL, also finished ones that they still list.
//
// Do not use it for many short tasks, which each would wait for a reload. Use Rows.SetOnce.
func Shards(ctx context.Context, locks client.RaftLockClient, unfinished func(context.Context) ([]string, error),
	consume func(ctx context.Context, shard string, token int64) error) error {
	lists, stop := poll(ctx, unfinished)
	defer stop()
	return group.Spread(ctx, locks, "shop/shards", nil, func(ctx context.Context, shard string, token int64) error {
		if err := consume(ctx, shard, token); err != nil {
			return err
		}
		<-ctx.Done() // until the list drops the shard: an earlier return is a failure
		return nil
	}, group.WithItems(lists), group.WithSticky(time.Minute))
}

// WithSettings is for the function of an item. It restarts work whenever load returns other settings.
// The item keeps its lock, so the old work has returned before the new one starts.
//
// If a machine dies, the next owner loads the settings again.
//
// Do not use it with settings that have a pointer or a time.Time, which differ after each load. Compare a version.
func WithSettings[S comparable](ctx context.Context, load func(context.Context) (S, error), work func(context.Context, S) error) error {
	for ctx.Err() == nil {
		settings, err := load(ctx)
		if err != nil {
			return err
		}
		if again, err := untilChanged(ctx, settings, load, work); !again {
			return err
		}
	}
	return ctx.Err()
}

// untilChanged reports whether work has stopped cleanly for a change.
func untilChanged[S comparable](ctx context.Context, settings S, load func(context.Context) (S, error), work func(context.Context, S) error) (bool, error) {
	current, outdate := context.WithCancel(ctx)
	defer outdate()
	loaded, stop := poll(current, load)
	defer stop()
	go func() {
		for next := range loaded {
			if next != settings {
				outdate()
			}
		}
	}()
	err := work(current, settings)
	return ctx.Err() == nil && current.Err() != nil && (err == nil || err == current.Err()), err
}

// poll sends the results of load until ctx ends or stop is called, and then closes the channel.
// After an error it sends nothing, so the last result stays in effect.
func poll[T any](ctx context.Context, load func(context.Context) (T, error)) (_ <-chan T, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan T)
	var polling sync.WaitGroup
	polling.Go(func() {
		defer close(results)
		for tick := time.Tick(reload); ctx.Err() == nil; {
			if result, err := load(ctx); err == nil {
				select {
				case results <- result:
				case <-ctx.Done():
				}
			} else if ctx.Err() == nil {
				slog.Warn("cannot reload", "error", err)
			}
			select {
			case <-tick:
			case <-ctx.Done():
			}
		}
	})
	return results, func() { cancel(); polling.Wait() }
}
