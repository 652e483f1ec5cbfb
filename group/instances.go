package group

import (
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

// Instance is what an instance says about itself: see WithID and WithMetadata.
type Instance struct {
	ID       string
	Metadata map[string]string
}

// Announce lists this instance in a group until ctx ends, and then takes it out at once. One that
// dies or is cut off leaves the list after its TTL, and returns when it can. Spread announces by itself.
//
// Announce returns ctx's error, or one that would repeat, as client.Lead does.
func Announce(ctx context.Context, locks client.RaftLockClient, name string, opts ...Option) error {
	p, err := newParticipant(locks, name, opts)
	if err != nil {
		return err
	}
	ctx, p.logs = clientenv.WithLog(ctx, locks)
	return p.announce(ctx, p.self, nil)
}

// announce holds a lock that shows self, and then each update. It takes the next lock before it
// releases the last, also a lost one. So an outage of the cluster leaves no gap in the list.
func (p *participant) announce(ctx context.Context, self grouprecord.Holder, updates <-chan grouprecord.Holder) error {
	var last *client.Held
	release := func() {
		if last != nil {
			limited, cancel := p.clock.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
			defer cancel()
			_ = last.Release(limited) // it goes on in the background
		}
	}
	defer release()
	for failures := 0; ctx.Err() == nil; {
		limited, cancel := p.clock.WithTimeout(ctx, time.Minute) // WithWait could exceed the cluster's MaxWait
		next, err := client.Hold(limited, p.client, grouprecord.NewInstanceLock(p.group), p.holdAs(self)...)
		cancel()
		switch {
		case isPermanent(err):
			return err
		case err == nil:
			release()
			last, failures = next, 0
			select {
			case self = <-updates:
			case <-next.Done():
			case <-ctx.Done():
			}
		case ctx.Err() == nil:
			p.report("", err)
			p.clock.Sleep(ctx, retry.Backoff(failures))
			failures++
		}
	}
	return ctx.Err()
}

// Watch yields the living instances of a group, sorted by ID, and again after each change.
// Each list is whole. It needs no Announce.
//
// An error comes with the last list, which may be outdated, or with nil before the first. A silent
// network shows within 15 s. The loop can go on: a new list follows when the cluster answers again.
// It ends as client.Watch does.
func Watch(ctx context.Context, locks client.RaftLockClient, name string) iter.Seq2[[]Instance, error] {
	return func(yield func([]Instance, error) bool) {
		if err := checkName(locks, name); err != nil {
			yield(nil, err)
			return
		}
		var known []Instance
		told := false
		for v, err := range watchViews(ctx, locks, name, false) {
			before := known
			if err == nil {
				known = instancesOf(v.instances)
			}
			same := slices.EqualFunc(known, before, func(a, b Instance) bool { return a.ID == b.ID && maps.Equal(a.Metadata, b.Metadata) })
			if (err != nil || !told || !same) && !yield(slices.Clone(known), err) {
				return
			}
			told = err == nil
		}
	}
}

func instancesOf(holders []grouprecord.Holder) []Instance {
	list := make([]Instance, len(holders))
	for i, h := range holders {
		list[i] = Instance{h.ID, h.Metadata}
	}
	return list
}
