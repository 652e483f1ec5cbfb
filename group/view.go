package group

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

// view is a group at one revision of the lock table. It never changes.
type view struct {
	instances []grouprecord.Holder // one announcement of each ID, sorted
	owners    map[string]grant     // by item; nil unless the items are watched
}

// grant is the lock of an item.
type grant struct {
	id    string
	token int64
}

func (v view) instance(id string) (_ grouprecord.Holder, announced bool) {
	i, found := slices.BinarySearchFunc(v.instances, id, func(h grouprecord.Holder, id string) int { return cmp.Compare(h.ID, id) })
	if !found {
		return grouprecord.Holder{}, false
	}
	return v.instances[i], true
}

// isFree reports whether an item is known to have no owner.
func (v view) isFree(item string) bool { return v.owners != nil && v.owners[item].id == "" }

// runsElsewhere reports whether an announced instance other than self is known to own an item.
func (v view) runsElsewhere(item, self string) bool {
	h, _ := v.instance(v.owners[item].id)
	return h.List != "" && h.ID != self
}

// failingSets has the failing items of several instances.
type failingSets []grouprecord.ItemSet

// failing leaves out empty sets, and the instance with the ID except.
func (v view) failing(except string) (sets failingSets) {
	for _, h := range v.instances {
		if h.Failing != "" && h.ID != except {
			sets = append(sets, h.Failing)
		}
	}
	return sets
}

// count returns at how many instances an item fails.
func (sets failingSets) count(item string) (n int) {
	if len(sets) == 0 {
		return 0
	}
	key := grouprecord.KeyOf(item)
	for _, set := range sets {
		if set.Has(key) {
			n++
		}
	}
	return n
}

// watchViews yields a view after each change, or an error. One watch covers instances and items,
// so any two instances with the same revision have the same view.
func watchViews(ctx context.Context, locks client.RaftLockClient, name string, withOwners bool) iter.Seq2[view, error] {
	prefix := grouprecord.InstancePrefix(name)
	if withOwners {
		prefix = name + grouprecord.Stem
	}
	return func(yield func(view, error) bool) {
		b := viewBuilder{group: name, announcements: map[string]*client.LockInfo{}}
		if withOwners {
			b.owners = map[string]grant{}
		}
		for res, err := range watchPrefix(ctx, locks, prefix) {
			if err == nil {
				b.apply(res)
			}
			if !yield(view{b.instances, maps.Clone(b.owners)}, err) {
				return
			}
		}
	}
}

// viewBuilder adds up the answers of a watch.
type viewBuilder struct {
	group         string
	announcements map[string]*client.LockInfo // by lock
	instances     []grouprecord.Holder
	owners        map[string]grant
}

func (b *viewBuilder) apply(res *client.GetLocksResult) {
	changed := res.Since == 0
	if changed {
		clear(b.announcements)
		clear(b.owners)
	}
	items, instances := grouprecord.ItemLock(b.group, ""), grouprecord.InstancePrefix(b.group)
	for _, lock := range res.Locks {
		switch item, isItem := strings.CutPrefix(lock.LockID, items); {
		case isItem && lock.OwnerID == "":
			delete(b.owners, item)
		case isItem && b.owners != nil:
			b.owners[item] = grant{grouprecord.IDOf(lock), lock.Version}
		case strings.HasPrefix(lock.LockID, instances):
			b.announcements[lock.LockID], changed = lock, true
		}
	}
	if !changed {
		return
	}
	var list []grouprecord.Holder
	for _, lock := range slices.SortedFunc(maps.Values(b.announcements), grouprecord.Precedence) {
		if h, ours := grouprecord.HolderOf(lock); ours {
			list = append(list, h)
		} else {
			delete(b.announcements, lock.LockID)
		}
	}
	slices.SortStableFunc(list, func(a, b grouprecord.Holder) int { return cmp.Compare(a.ID, b.ID) })
	b.instances = slices.CompactFunc(list, func(a, b grouprecord.Holder) bool { return a.ID == b.ID })
}

// watchPrefix yields the errors of client.Changes, and the answers that may have news.
func watchPrefix(ctx context.Context, locks client.RaftLockClient, prefix string) iter.Seq2[*client.GetLocksResult, error] {
	return func(yield func(*client.GetLocksResult, error) bool) {
		for res, err := range client.Changes(ctx, locks, client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: prefix + "*"}}) {
			if err == nil && res.Since == 0 && res.Scope != 0 {
				err = checkVisible(ctx, locks, prefix)
			}
			if err == nil && res.Since != 0 && len(res.Locks) == 0 {
				continue
			}
			if ctx.Err() != nil || !yield(res, err) || isPermanent(err) {
				return
			}
		}
	}
}

// checkVisible keeps locks that a policy hides from looking free. A listing leaves them out, but
// one for a single name is refused. Patterns have no escapes, so a policy treats a name's * and ?
// as it does any other character that it does not spell out.
func checkVisible(ctx context.Context, locks client.RaftLockClient, name string) error {
	one := &client.LockFilter{LockIDPattern: strings.NewReplacer("*", "_", "?", "_").Replace(name)}
	if _, err := locks.GetLocks(ctx, &client.GetLocksRequest{Filter: one, Limit: 1}); errors.Is(err, client.ErrPermissionDenied) {
		return err
	}
	return nil
}
