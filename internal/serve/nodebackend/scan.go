package nodebackend

import (
	"cmp"
	"context"
	"errors"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/serve/backend"
)

// smallScan is how many locks a small listing may visit. Those freed in the last minute count.
const smallScan = 512

var errNotSmall = errors.New("the listing is not small")

// listing is one call of GetLocks.
type listing struct {
	view  backend.View
	op    string
	req   *client.GetLocksRequest
	small bool // a scan beyond smallScan or input.SmallPage ends with errNotSmall
}

// scanner makes the answer to a listing from the clone of the table in a reply.
type scanner func(listing, *replica.Reply) (*client.GetLocksResult, error)

// list reads the table, and lets scan make a listing of it. A listing that turns out not to be
// small reads again, so that it keeps no clone of the table while it waits for a place.
func (c *Backend) list(ctx context.Context, l listing, scan scanner) (*client.GetLocksResult, error) {
	l.small = backend.IsNarrow(l.req)
	res, err := c.listOnce(ctx, l, scan)
	if errors.Is(err, errNotSmall) {
		l.small = false
		return c.runningOn().listOnce(ctx, l, scan)
	}
	return res, err
}

// listAll lists all locks that match.
func (c *Backend) listAll(ctx context.Context, l listing) (*client.GetLocksResult, error) {
	return c.list(ctx, l, func(l listing, rep *replica.Reply) (*client.GetLocksResult, error) { return l.scan(ctx, rep, nil) })
}

func (c *Backend) listOnce(ctx context.Context, l listing, scan scanner) (*client.GetLocksResult, error) {
	rep, err := c.read(ctx, l.op, query{kind: replica.ReadTable, large: !l.small, identity: l.view.Identity})
	if err != nil {
		return &client.GetLocksResult{}, err
	}
	defer rep.end()
	if l.small {
		select {
		case c.member.smallScans <- struct{}{}:
			defer func() { <-c.member.smallScans }()
		case <-ctx.Done(): // the scan gives up at once
		}
	}
	return scan(l, &rep.Reply)
}

// scan searches the clone of the table in a reply. A limit of 0 gathers all
// pages of it, so that they are of one moment. If only is not nil, no other locks are listed.
func (l listing) scan(ctx context.Context, rep *replica.Reply, only []string) (*client.GetLocksResult, error) {
	req, visits := l.req, 0
	query := fsm.Query{
		Filter: filterOf(req.Filter, rep), Only: only, StartAfter: req.StartAfter,
		Offset: int(req.Offset), Limit: int(req.Limit), Waiters: req.IncludeWaiters, Uncounted: req.Uncounted && req.After == 0,
		GivenUp: func() bool { visits++; return l.small && visits > smallScan || ctx.Err() != nil },
	}
	query.Filter.Visible, query.Filter.OwnerName = l.view.Lock, l.view.Owner
	result := &client.GetLocksResult{Revision: rep.Table.Revision(), ByTokens: backend.AsksForWaiters(req)}
	for {
		page := rep.Table.List(&query)
		if err := ctx.Err(); err != nil {
			return &client.GetLocksResult{}, ErrorOf(l.op, failure.EndedBy(err, failure.OutcomeNotProposed), err)
		}
		if l.small && (visits > smallScan || len(page.Locks) > input.SmallPage) {
			return nil, errNotSmall
		}
		for i := range page.Locks {
			result.Locks = append(result.Locks, infoOf(&page.Locks[i], rep))
		}
		result.TotalMatching, result.HasMore = cmp.Or(result.TotalMatching, int32(min(page.Total, 1<<31-1))), page.More
		if req.Limit > 0 || !page.More || len(page.Locks) == 0 {
			return result, nil
		}
		query.StartAfter, query.Offset, query.Uncounted = page.Locks[len(page.Locks)-1].ID, 0, true
	}
}
