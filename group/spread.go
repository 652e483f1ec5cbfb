package group

import (
	"context"
	"slices"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

// MaxItems is how many items Spread takes. Each is a lock, which is renewed three times in each TTL.
const MaxItems = 10_000

// Spread runs work for each item on one of the instances that make this call, until ctx ends.
// It announces this instance in the group, and takes its share as others come and go.
//
// work gets a context and a token as in client.Do, and should run until that context ends.
// context.Cause then matches ErrMoved, ErrRemoved or client.ErrLockLost. Any other cause is a
// shutdown: it is the cause of ctx, or the error that Spread will return. An item moves only when
// its successor waits, and its work has returned. OnError gets an error that work returns while it
// stops, unless that is the context's own error or cause, not wrapped. See also ErrStuck.
//
// Work that returns earlier, or panics, is reported to OnError. It starts again with a new token,
// after a pause that grows from 100 ms to 30 s. If it keeps failing, another instance takes the item,
// unless most instances fail alike.
//
// A repeated item counts once. While instances have different lists, each item runs on one of those that list it.
// After a change by WithItems, that can take 15 s.
//
// Spread returns when all its work has. Its error is that of ctx, or one that would repeat, as with
// client.Lead. A bad name or option, or more than MaxItems, are client.ErrInvalidArgument.
func Spread(ctx context.Context, locks client.RaftLockClient, name string, items []string, work func(ctx context.Context, item string, token int64) error, opts ...Option) error {
	p, err := newParticipant(locks, name, opts)
	if err != nil {
		return err
	}
	if work == nil {
		return invalid("work is nil")
	}
	items, err = cleanItems(name, items)
	if err != nil {
		return err
	}
	ctx, p.logs = clientenv.WithLog(ctx, locks)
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
	items = slices.Compact(slices.Sorted(slices.Values(items)))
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
