package group

import (
	"context"
	"slices"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

// MaxItems is the maximum number of items for [Spread]. Each item uses a lock, which is renewed
// three times per TTL.
const MaxItems = 10_000

// Spread distributes items over all instances that call it with the same name, and runs work for
// each item on one instance at a time. It registers this instance in the group, and rebalances as
// instances join and leave, until ctx ends.
//
// work receives a context and a fencing token, as in [client.Do], and should run until that context
// is cancelled. context.Cause then wraps [ErrMoved], [ErrRemoved] or [client.ErrLockLost]. Any
// other cause means a shutdown: it is the cause of ctx, or the error that Spread will return. An
// item moves only after its next owner is waiting for it, and its work has returned. An error that
// work returns while stopping is reported to [OnError], unless it is exactly the context's error or
// cause. See also [ErrStuck]. To fence a write, use the token with the name from [ItemLock].
//
// Duplicate items are ignored. While instances have different lists, each item runs on an instance
// that lists it. After a change through [WithItems], reaching that state can take 15 s. Names are
// cluster-wide, so another list that lasts for an hour is logged as a warning.
//
// Spread returns after all calls of work have returned. It returns ctx.Err(), or one of the
// permanent errors listed at [client.Lead]. An invalid name or option, or more than [MaxItems]
// items, causes [client.ErrInvalidArgument]. Spread also logs these errors, because go drops the result.
//
// # When work fails
//
// If work returns early or panics, that is reported to OnError. It is restarted on the same instance
// with a new token, after a backoff that doubles from 100 ms to 30 s. The backoff is reset when the
// work has run for a minute. With [WithSticky], the instance holds the item's lock during the backoff.
//
// With every placement, an instance gives an item up to another instance in these cases:
//
//   - The item fails six times in a row, consecutive attempts of under 15 s add up to 20 s, or three
//     longer ones take the same time, as with a timeout.
//   - All items of the instance fail, it has at least two, and this item's failed attempts add up
//     to 15 s. So one error of all its items, 15 to 60 s after their start, moves them. An attempt
//     of more than a minute counts only if the one before it lasted about as long.
//
// If the item has not failed elsewhere, the instance then counts as unhealthy for a cooldown of 30 s,
// like an open circuit breaker. It keeps its running items, and gets new ones only if no healthy
// instance can take them, so the others' loads can be uneven. After the cooldown, it takes over one
// running item as a probe. Each failed probe doubles the cooldown, up to 4 minutes. The instance is
// healthy again when the probe has run for 10 s, and at least twice as long as the failed attempts.
//
// An item that was given up takes part in balancing again after 30 to 90 s. If it fails on every
// instance, they take turns, and each retries it at most about every 30 s. No other item moves.
//
// If work fails on more than half of the instances, as in an outage of their database, all keep
// retrying in place. Items still move in these cases:
//
//   - An instance fails seconds before the others, or has recently given that item up.
//   - 90 % of an instance's items fail while most items work elsewhere. It counts as broken.
//   - Most instances have no item. Such an instance counts as working, unless it still waits for
//     the delay of WithSticky.
//
// When enough instances work again, the others retry without their backoff. One that is still
// broken then gives its items up.
func Spread(ctx context.Context, locks client.RaftLockClient, name string, items []string, work func(ctx context.Context, item string, token int64) error, opts ...Option) error {
	p, err := newParticipant(locks, name, opts)
	if ctx, p.logs = clientenv.WithLog(ctx, locks); err == nil {
		err = p.spread(ctx, items, work)
	}
	return p.logs.TellStop(ctx, "group", name, err, client.ErrClientClosed)
}

// ItemLock returns the name of the lock that [Spread] holds for an item of the group with that name.
// Pass it to package fence, together with the item's token. Each item has its own tokens, so the
// group's name cannot fence them.
func ItemLock(name, item string) string { return grouprecord.ItemLock(name, item) }

func (p *participant) spread(ctx context.Context, items []string, work func(context.Context, string, int64) error) error {
	if work == nil {
		return invalid("work is nil")
	}
	items, err := cleanItems(p.group, items)
	if err != nil {
		return err
	}
	s := newSpreader(p, items, work)
	defer s.all.Wait()
	s.life, s.fail = context.WithCancelCause(ctx)
	defer s.fail(nil)
	first := s.listed
	s.all.Go(func() { s.fail(s.announce(s.life, first, s.updates)) })
	s.follow(s.sticky != nil)
	s.steer()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return context.Cause(s.life)
}

func checkItem(group, item string) error {
	if room := input.MaxID - len(grouprecord.ItemLock(group, "")); len(item) > room {
		return invalid("the item %.64q has more than %d bytes", item, room)
	}
	if item == "" {
		return invalid("an item is empty")
	}
	if fault := input.ID("an item", item); fault != nil {
		return invalid("%q: %s", item, fault.Why)
	}
	return nil
}

// cleanItems returns a sorted copy without repetitions.
func cleanItems(group string, items []string) ([]string, error) {
	items = owned.Slice(slices.Compact(slices.Sorted(slices.Values(items))))
	if len(items) > MaxItems {
		return nil, invalid("%d items exceed the limit of %d: group them into partitions, and spread those", len(items), MaxItems)
	}
	for _, item := range items {
		if err := checkItem(group, item); err != nil {
			return nil, err
		}
	}
	return items, nil
}
