package group

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

// Instance describes an instance in a group. Its fields are set by [WithID] and [WithMetadata].
type Instance struct {
	ID       string
	Metadata map[string]string
}

// Announce registers this instance in a group until ctx ends, and then removes it immediately. An
// instance that crashes or is disconnected is removed after its TTL, and registers again when it
// reconnects. [Spread] does this automatically.
//
// Announce blocks, and returns ctx.Err() or one of the permanent errors listed at [client.Lead], which it also logs.
func Announce(ctx context.Context, locks client.RaftLockClient, name string, opts ...Option) error {
	p, err := newParticipant(locks, name, opts)
	if ctx, p.logs = clientenv.WithLog(ctx, locks); err == nil {
		err = p.announce(ctx, p.self, nil)
	}
	return p.logs.TellStop(ctx, "group", name, err, client.ErrClientClosed)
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
	// A wrapper may hide the client's terms, so the call asks for them. It keeps the first life that it hears.
	asking := callctx.Options{Leader: &callctx.Leader{OnTerms: func(told callctx.LeaderTerms) {
		if p.terms.Load().Life == "" {
			p.terms.Store(&told)
		}
	}}}
	for failures := 0; ctx.Err() == nil; {
		limited, cancel := p.clock.WithTimeout(ctx, time.Minute) // WithWait could exceed the cluster's MaxWait
		life := p.terms.Load().Life
		next, err := client.Hold(asking.In(limited), p.client, grouprecord.NewInstanceLock(p.group), p.holdWhileAlive(self)...)
		cancel()
		switch {
		case isPermanent(err):
			return err
		case err == nil:
			release()
			last, failures = next, 0
			if life != p.terms.Load().Life {
				continue
			}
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

// Watch yields the full list of a group's live instances, sorted by ID, at the start and after each
// change. The caller need not be in the group.
//
// An error is yielded with the last known list, which may be stale, or with nil if there is none
// yet. An unresponsive cluster is detected within 15 s. The loop may continue: a new list is
// yielded when the cluster responds again. The iteration stops when ctx ends, or after a permanent
// error, as in [client.Watch].
func Watch(ctx context.Context, locks client.RaftLockClient, name string) iter.Seq2[[]Instance, error] {
	name = strings.Clone(name)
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
			isNews := err != nil || !told || !same
			if isNews && !yield(cloneInstances(known), err) {
				return
			}
			told = err == nil
		}
	}
}

// cloneInstances returns a copy that a user's code may change.
func cloneInstances(list []Instance) []Instance {
	list = slices.Clone(list)
	for i := range list {
		list[i].Metadata = maps.Clone(list[i].Metadata)
	}
	return list
}

func instancesOf(holders []grouprecord.Holder) []Instance {
	list := make([]Instance, len(holders))
	for i, h := range holders {
		list[i] = Instance{h.ID, h.Metadata}
	}
	return list
}
