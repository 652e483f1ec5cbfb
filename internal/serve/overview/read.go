package overview

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/serve/verdict"
)

// A view shows at most this much. A search finds the rest.
const (
	maxLocks  = 100
	maxJobs   = 100
	maxGroups = 20
)

// readLimit bounds each read. Without a leader, a listing would wait much longer.
const readLimit = 3 * time.Second

// Source is the part of a client that a view needs.
type Source interface {
	client.RaftLockClient
	GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error)
}

// Read returns the view of this moment. What cannot be read is a finding. search is a part of a name
// or a holder, or a pattern for the whole of it if it has * or ?. Its case and outer spaces do not matter.
func Read(ctx context.Context, from Source, search string) View {
	s := newSearch(search)
	history := &latestHistory{known: make(chan struct{})}
	var table Table
	var listing sync.WaitGroup
	listing.Go(func() { table = readTable(ctx, from, s, history.get) })
	listing.Go(func() { history.readFirst(ctx, from, s) })
	cluster := readCluster(ctx, from, &Cluster{})
	listing.Wait()
	return judge(cluster, table, history.get())
}

// readCluster looks twice before it raises an alarm during a planned change. A status has reports of different
// moments, and one that spans a step of the change can contradict itself. last is the reading before.
func readCluster(ctx context.Context, from Source, last *Cluster) Cluster {
	c := readStatus(ctx, from)
	plannedAt := last.plannedAt
	if c.showsPlan() {
		plannedAt = time.Now()
	}
	if c.alarms() && !last.alarms() && time.Since(plannedAt) < readLimit {
		pause(ctx, refresh, nil) // a member keeps its reports for less than that
		c = readStatus(ctx, from)
	}
	c.plannedAt = plannedAt
	return c
}

func (c *Cluster) showsPlan() bool {
	return c.verdict.Transition != "" || slices.ContainsFunc(c.Members, func(m Member) bool { return m.Transition != "" })
}

func (c *Cluster) alarms() bool {
	return c.StatusError != "" || slices.ContainsFunc(c.verdict.Problems, func(p verdict.Problem) bool { return !p.Planned })
}

func readStatus(ctx context.Context, from Source) Cluster {
	ctx, cancel := context.WithTimeout(ctx, readLimit)
	defer cancel()
	status, err := from.GetStatus(ctx, &client.GetStatusRequest{IncludeMembers: true})
	if err != nil {
		return Cluster{Members: []Member{}, CountsHidden: true, StatusError: reason(err), Cause: err}
	}
	return clusterOf(status)
}

// readTable calls history, which may block, after it has listed the queues.
func readTable(ctx context.Context, from Source, s search, history func() History) Table {
	ctx, cancel := context.WithTimeout(ctx, readLimit)
	defer cancel()
	var t Table
	var held heldLocks
	var contested queues
	var scheduled jobs
	var errs [4]error
	var reads sync.WaitGroup // reads that arrive together share their question to the quorum
	reads.Go(func() { held, t.records, errs[0] = readHeld(ctx, from, s) })
	reads.Go(func() { contested, errs[1] = readQueues(ctx, from, history) })
	reads.Go(func() { scheduled, errs[2] = readJobs(ctx, from, s) })
	reads.Go(func() { t.Groups, t.MatchingGroups, errs[3] = readGroups(ctx, from, s) })
	reads.Wait()
	if err := cmp.Or(errs[:]...); err != nil {
		return Table{Locks: []Lock{}, LocksError: reason(err)}
	}
	now := time.Now()
	t.ReadAt, t.Unread, t.SearchNote = now.UTC(), contested.unread, held.note
	t.Jobs, t.MatchingJobs = scheduled.shown, scheduled.matching
	contested.jobsOf = scheduled.running
	t.findings = append(contested.findings(now), scheduled.findings...)
	t.stuck = contested.stuckWaits(now)
	t.chooseLocks(contested.worstFirst, held, s)
	return t
}

// chooseLocks fills Locks and Matching, once the findings are made.
func (t *Table) chooseLocks(worstFirst []queue, held heldLocks, s search) {
	var byRank [3][]*queue
	choose := func(q *queue) {
		if rank := s.rank(q.LockInfo); rank >= 0 && len(byRank[rank]) < 2*maxLocks { // a lock can come twice
			byRank[rank] = append(byRank[rank], q)
		}
	}
	for i := range worstFirst {
		choose(&worstFirst[i])
	}
	others := make([]queue, len(held.first))
	for i, info := range held.first {
		others[i].LockInfo = info
		choose(&others[i])
	}
	t.Locks = make([]Lock, 0, min(maxLocks, len(others)))
	shown := map[string]bool{}
	for _, q := range slices.Concat(byRank[:]...) {
		if len(t.Locks) < maxLocks && !shown[q.LockID] {
			shown[q.LockID] = true
			t.Locks = append(t.Locks, lockOf(q, s, t.ReadAt))
		}
	}
	t.Matching = max(held.matching, int32(len(t.Locks)))
	if s.text == "" {
		t.listed = t.Matching
	}
	for i := range worstFirst {
		q := &worstFirst[i]
		isNamed := q.deadlocked || slices.ContainsFunc(t.findings, func(f Finding) bool { return f.Lock == q.LockID })
		if isNamed && !shown[q.LockID] {
			row := lockOf(q, s, t.ReadAt)
			row.OutsideSearch = s.text != "" && s.rank(q.LockInfo) < 0
			t.Locks = append(t.Locks, row)
		}
	}
}

func readGroups(ctx context.Context, from Source, s search) (shown []grouprecord.Status, matching int, err error) {
	groups, err := grouprecord.List(ctx, from, "*")
	groups = slices.DeleteFunc(groups, func(g grouprecord.Status) bool {
		return !s.finds(g.Name) && !s.findsClient(g.Leader) && !slices.ContainsFunc(g.Instances, func(i grouprecord.Instance) bool { return s.findsClient(i.ID) })
	})
	slices.SortStableFunc(groups, func(a, b grouprecord.Status) int { return cmp.Compare(min(b.Unowned, 1), min(a.Unowned, 1)) })
	return groups[:min(len(groups), maxGroups)], len(groups), err
}

// reason is the text of an error, without the parts that are meant for programs.
func reason(err error) string {
	if e, ok := errors.AsType[*client.ClientError](err); ok && e.Err != nil {
		err = e.Err
	}
	return err.Error()
}
