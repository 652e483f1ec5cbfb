package recipes

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/testcluster"
)

// Each shard closes after a while, and leaves a child. The third generation stays open.
func TestFinishedShardsLeaveWithoutARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		open, starts := map[string]bool{"a": true, "b": true, "c": true}, map[string]int{}
		unfinished := func(context.Context) ([]string, error) {
			mu.Lock()
			defer mu.Unlock()
			return slices.Sorted(maps.Keys(open)), nil
		}
		consume := func(ctx context.Context, shard string, _ int64) error {
			if len(shard) == 3 {
				<-ctx.Done()
				return ctx.Err()
			}
			mu.Lock()
			starts[shard]++
			mu.Unlock()
			time.Sleep(3 * time.Second)
			mu.Lock()
			defer mu.Unlock()
			delete(open, shard)
			open[shard+"+"] = true
			return nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		together(t, 3, func(_ int, locks *testcluster.Client) error {
			if err := Shards(ctx, locks, unfinished, consume); ctx.Err() == nil {
				return err
			}
			return nil
		})
		if want := map[string]int{"a": 1, "b": 1, "c": 1, "a+": 1, "b+": 1, "c+": 1}; !maps.Equal(starts, want) {
			t.Errorf("the shards have started %v times", starts)
		}
	})
}

func TestChangedSettingsRestartWorkUnderItsLock(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.DiscardHandler))
	synctest.Test(t, func(t *testing.T) {
		var url atomic.Value
		url.Store("old")
		loadEndpoint := func(context.Context, string) (string, error) {
			if url := url.Load().(string); url != "" {
				return url, nil
			}
			return "", errors.New("the database is down")
		}
		var events []string
		tokens := map[int64]bool{}
		probe := func(ctx context.Context, url string, token int64) error {
			events, tokens[token] = append(events, "start "+url), true
			<-ctx.Done()
			time.Sleep(time.Second)
			events = append(events, "stop "+url)
			return ctx.Err()
		}
		for i, next := range []string{"", "old", "new"} {
			time.AfterFunc(time.Duration(i+1)*25*time.Second, func() { url.Store(next) })
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		locks, ids := testcluster.New(t, 1).Client(), []string{"home"}
		_ = group.Spread(ctx, locks, "monitor", ids, func(ctx context.Context, id string, token int64) error {
			return WithSettings(ctx,
				func(ctx context.Context) (string, error) { return loadEndpoint(ctx, id) },
				func(ctx context.Context, url string) error { return probe(ctx, url, token) })
		}, group.OnError(func(_ string, err error) { t.Error(err) }))
		if got := strings.Join(events, ", "); got != "start old, stop old, start new, stop new" || len(tokens) != 1 {
			t.Errorf("%s, with %d tokens", got, len(tokens))
		}
	})
}

func TestWithSettingsReturnsTheErrorOfALastCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := errors.New("the checkpoint has failed")
		changing := func(context.Context) (int64, error) { return time.Now().Unix(), nil }
		err := WithSettings(t.Context(), changing, func(ctx context.Context, _ int64) error {
			<-ctx.Done()
			return failed
		})
		if err != failed {
			t.Errorf("got %v", err)
		}
	})
}
