package nodebackend

import (
	"context"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/watchlog"
)

// awaitChanges is GetLocks with After. Each answer comes from a linearizable read, also the
// empty one at the end of the wait. While the call waits, it takes no place among the listings.
func (c *Backend) awaitChanges(ctx context.Context, view backend.View, op string, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	pattern := ""
	if req.Filter != nil {
		pattern = req.Filter.LockIDPattern
	}
	watch, admitted := c.member.cfg.Watchers.Start(ctx, view.Identity, pattern)
	if !admitted {
		return &client.GetLocksResult{}, ErrorOf(op, failure.Overloaded, nil)
	}
	defer watch.End()
	clock := c.member.life.Clock
	end := clock.Now().Add(req.Wait)
	for quietUntil := req.After; ; {
		res, err := c.list(ctx, listing{view: view, op: op, req: req}, func(l listing, rep *replica.Reply) (*client.GetLocksResult, error) {
			return l.changes(ctx, rep, watch, quietUntil)
		})
		left := end.Sub(clock.Now())
		if err != nil || res.Since == 0 || res.TotalMatching > 0 || left <= 0 {
			return res, err
		}
		quietUntil, c = res.Revision, c.runningOn()
		if err := c.sleep(ctx, op, watch.Next(quietUntil), left); err != nil {
			return &client.GetLocksResult{}, err
		}
	}
}

// changes lists the locks that have changed since req.After. None has until quietUntil. It
// lists all locks if the member does not know all changes.
func (l listing) changes(ctx context.Context, rep *replica.Reply, watch *watchlog.Watch, quietUntil int64) (*client.GetLocksResult, error) {
	if ids, known := watch.Between(quietUntil, rep.Table.Revision()); known {
		if visible := l.view.Lock; visible != nil { // a hidden lock must not end the wait
			ids = slices.DeleteFunc(ids, func(id string) bool { return !visible(id) })
		}
		res, err := l.scan(ctx, rep, append([]string{}, ids...))
		if err != nil {
			return res, err
		}
		if int(res.TotalMatching) == len(ids) { // otherwise the table has forgotten a lock that was freed
			res.Since = l.req.After
			return res, nil
		}
	}
	return l.scan(ctx, rep, nil)
}

// awaitWaiter is GetLocks with Wanted and Wait. It listens before it reads, so it misses no waiter.
// One for a lock that the caller may not see causes only another read.
func (c *Backend) awaitWaiter(ctx context.Context, l listing) (*client.GetLocksResult, error) {
	bell, admitted := c.member.cfg.Watchers.Listen(l.view.Identity, l.req.Filter.Wanted)
	if !admitted {
		return &client.GetLocksResult{}, ErrorOf(l.op, failure.Overloaded, nil)
	}
	defer bell.End()
	clock := c.member.life.Clock
	for end := clock.Now().Add(l.req.Wait); ; c = c.runningOn() {
		res, err := c.listAll(ctx, l)
		left := end.Sub(clock.Now())
		if err != nil || len(res.Locks) > 0 || left <= 0 {
			return res, err
		}
		if err := c.sleep(ctx, l.op, bell.Rung(), left); err != nil {
			return &client.GetLocksResult{}, err
		}
	}
}

// electionPatience is for how many election timeouts a call that waits for changes may lack a
// leader. Up to two pass between a crash and the first campaign. The others are enough for an
// election, also after a split vote.
const electionPatience = 7

// sleep waits for a change, at most for d. A member without a leader hears of no change, and
// must not let its caller believe that there is none. So sleep fails if no election helps.
// The same holds for a member whose disk hangs.
func (c *Backend) sleep(ctx context.Context, op string, changed <-chan struct{}, d time.Duration) error {
	m := c.member
	timer := m.life.Clock.NewTimer(d)
	defer timer.Stop()
	patience := min(electionPatience*m.cfg.ElectionTimeout, m.loop.Patience())
	limit := m.life.Clock.NewTimer(patience)
	defer limit.Stop()
	if c.retries == Never { // its caller goes to another member
		patience = 0
	}
	var cutOff <-chan time.Time // nil while changes can arrive
	for {
		view := m.loop.Leader()
		if view.Lead != 0 && !view.DiskHangs {
			cutOff = nil
		} else if cutOff == nil {
			limit.Reset(patience)
			cutOff = limit.C
		}
		select {
		case <-view.Outdated():
		case <-changed:
			return nil
		case <-timer.C:
			return nil
		case <-cutOff:
			if view.DiskHangs {
				return ErrorOf(op, failure.DiskHangs, nil)
			}
			return ErrorOf(op, failure.NoLeader.Because("this member has lost its leader while the call waited for changes"), nil)
		case <-m.life.Ctx.Done():
			return ErrorOf(op, failure.MemberGone, nil)
		case <-ctx.Done():
			return ErrorOf(op, failure.EndedBy(ctx.Err(), failure.OutcomeNotProposed), ctx.Err())
		}
	}
}

// beyondNames reports whether a filter has more than a LockIDPattern.
func beyondNames(f *client.LockFilter) bool {
	return f != nil && (f.OwnerIDPattern != "" || f.OnlyHeld || f.OnlyContested ||
		f.ExpiresBefore != nil || f.ExpiresAfter != nil || len(f.MetadataFilter) > 0 || len(f.Wanted) > 0)
}
