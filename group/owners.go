package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

// ErrStale says that an Owners table is not following the cluster: it has had no answer yet, there
// is an outage, or its watch has ended. The error also wraps the reason.
var ErrStale = errors.New("group: the table of owners may be stale")

// Owners has the owners of a group's items in memory. All methods may be called concurrently.
// Callers share the Metadata of its results, and must not change it.
//
// The table lags behind the cluster, usually by milliseconds. So the receiver of a forwarded
// request must check that it still does the work.
type Owners struct {
	group string

	mu      sync.RWMutex
	holders map[string]Holder // by item
	stale   error
	ended   bool
	changed chan struct{} // is closed and replaced at each change
}

// WatchOwners returns a table that follows the owners of a group's items until ctx ends. Any
// program may call it. It does not wait for the cluster, and fails only for bad arguments.
func WatchOwners(ctx context.Context, locks client.RaftLockClient, name string) (*Owners, error) {
	if err := checkName(locks, name); err != nil {
		return nil, err
	}
	o := &Owners{group: name, holders: map[string]Holder{}, stale: fmt.Errorf("%w: the cluster has not answered yet", ErrStale), changed: make(chan struct{})}
	go o.follow(ctx, locks)
	return o, nil
}

// Owner returns an item's owner, or ErrVacant. It makes no call. With ErrStale, it returns the last
// known owner, or a zero Holder. A silent network shows within 15 s.
func (o *Owners) Owner(item string) (Holder, error) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	h, owned := o.holders[item]
	if !owned {
		return Holder{}, cmp.Or(checkItem(o.group, item), o.stale, ErrVacant)
	}
	return h, o.stale
}

// Next waits until an item has an owner whose token is greater than after. Pass 0 for any owner,
// or the token of one that has refused a request. Next also waits while the table is stale.
// It fails with the error of ctx, or with ErrStale if the watch has ended.
func (o *Owners) Next(ctx context.Context, item string, after int64) (Holder, error) {
	if err := checkItem(o.group, item); err != nil {
		return Holder{}, err
	}
	for {
		o.mu.RLock()
		h, stale, ended, changed := o.holders[item], o.stale, o.ended, o.changed
		o.mu.RUnlock()
		if ended {
			return Holder{}, stale
		}
		if stale == nil && h.Token > max(after, 0) {
			return h, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return Holder{}, errors.Join(ctx.Err(), stale)
		}
	}
}

func (o *Owners) follow(ctx context.Context, locks client.RaftLockClient) {
	prefix := grouprecord.ItemLock(o.group, "")
	var last error
	for res, err := range watchPrefix(ctx, locks, prefix) {
		last = err
		if err != nil {
			o.update(func() { o.stale = fmt.Errorf("%w: %w", ErrStale, err) })
		} else {
			o.update(func() { o.apply(res, prefix) })
		}
	}
	o.update(func() {
		o.ended, o.stale = true, fmt.Errorf("%w: its watch has ended: %w", ErrStale, cmp.Or(ctx.Err(), last))
	})
}

func (o *Owners) update(change func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	change()
	close(o.changed)
	o.changed = make(chan struct{})
}

func (o *Owners) apply(res *client.GetLocksResult, prefix string) {
	o.stale = nil
	if res.Since == 0 {
		clear(o.holders)
	}
	for _, lock := range res.Locks {
		item := strings.TrimPrefix(lock.LockID, prefix)
		if lock.OwnerID == "" {
			delete(o.holders, item)
		} else {
			o.holders[item] = holderOf(lock)
		}
	}
}
