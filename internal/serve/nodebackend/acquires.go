package nodebackend

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// acquires has the contexts of the Acquire calls that have not returned. Only a context tells
// at once that its call is cancelled: the call itself may not have run since. The zero value is ready.
type acquires struct {
	mu   sync.Mutex
	open map[uint64]context.Context
	last uint64
}

func (a *acquires) begin(ctx context.Context) (id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open == nil {
		a.open = map[uint64]context.Context{}
	}
	a.last++
	a.open[a.last] = ctx
	return a.last
}

func (a *acquires) end(id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.open, id)
}

func (a *acquires) anyCancelled() bool {
	a.mu.Lock()
	open := slices.Collect(maps.Values(a.open))
	a.mu.Unlock()
	return slices.ContainsFunc(open, func(ctx context.Context) bool { return ctx.Err() != nil })
}
