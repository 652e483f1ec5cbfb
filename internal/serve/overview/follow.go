package overview

import (
	"context"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

const (
	// refresh is how often members, queues and renewals are read. The watcher does
	// not report them.
	refresh = 500 * time.Millisecond
	// minPause is the least time between two listings. busyPause replaces it after a listing that a change
	// has caused: each has several reads that ask a quorum, and on a busy cluster, locks change all the time.
	minPause  = 100 * time.Millisecond
	busyPause = 450 * time.Millisecond
	// restFactor makes a viewer rest this many times as long as its last listing took,
	// so that a huge table does not keep a processor busy.
	restFactor = 4
	// restPerLock limits a viewer's share of the members' work, also while they have time to spare. A listing has
	// all queues and all records of jobs, so thousands of those make it rare.
	restPerLock = time.Millisecond
)

// Follow yields a view about twice a second, and at once for the first lock that is granted or
// freed after a quiet spell, until ctx ends. Members and locks are read independently: a listing that
// waits for a leader does not delay the news that a member is gone.
func Follow(ctx context.Context, from Source, search string) iter.Seq[View] {
	return func(yield func(View) bool) {
		var readers sync.WaitGroup
		defer readers.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		s, clusters, tables := newSearch(search), make(chan Cluster), make(chan Table)
		history := &latestHistory{known: make(chan struct{})}
		readers.Go(func() { history.follow(ctx, from, s) })
		readers.Go(func() { followCluster(ctx, from, clusters) })
		readers.Go(func() { followTable(ctx, from, s, history.get, tables) })
		yieldViews(ctx, clusters, tables, history.get, yield)
	}
}

// yieldViews makes a view of each new reading, and the latest of the other kinds.
func yieldViews(ctx context.Context, clusters <-chan Cluster, tables <-chan Table, history func() History, yield func(View) bool) {
	var cluster Cluster
	var table Table
	var clusterIsOlder bool // than the failure of a listing or of the history, which a planned change may explain
	for {
		select {
		case cluster = <-clusters:
			clusterIsOlder = false
		case next := <-tables:
			table = next.orElse(table)
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
		if cluster.Members == nil || table.Locks == nil {
			continue
		}
		h := history()
		hasFailed := table.LocksError != "" || h.failure != ""
		if clusterIsOlder = clusterIsOlder || !hasFailed; hasFailed && clusterIsOlder {
			continue
		}
		if !yield(judge(cluster, table, h)) {
			return
		}
	}
}

// orElse keeps the last list when there is no new one: during an outage, an
// operator still wants to see who held what.
func (t Table) orElse(last Table) Table {
	if t.LocksError != "" && last.Locks != nil {
		last.LocksError = t.LocksError
		return last
	}
	return t
}

func followCluster(ctx context.Context, from Source, out chan<- Cluster) {
	var changedAt time.Time
	for c := (Cluster{}); ; pause(ctx, refresh, nil) {
		if c = readCluster(ctx, from, &c); c.isChanging() {
			changedAt = time.Now()
		}
		if c.wasChanging = time.Since(changedAt) < readLimit; !send(ctx, out, c) {
			return
		}
	}
}

// latestHistory is read less often than the table.
type latestHistory struct {
	known  chan struct{} // closed after the first reading
	latest atomic.Pointer[History]
}

func (h *latestHistory) readFirst(ctx context.Context, from Source, s search) {
	h.latest.Store(new(readHistory(ctx, from, s.findsPast)))
	close(h.known)
}

func (h *latestHistory) follow(ctx context.Context, from Source, s search) {
	h.readFirst(ctx, from, s)
	for pause(ctx, 2*refresh, nil); ctx.Err() == nil; pause(ctx, 2*refresh, nil) {
		h.latest.Store(new(readHistory(ctx, from, s.findsPast)))
	}
}

// get waits for the first reading. Without it, each stream would begin with a verdict that misses stuck locks.
func (h *latestHistory) get() History {
	<-h.known
	return *h.latest.Load()
}

func followTable(ctx context.Context, from Source, s search, history func() History, out chan<- Table) {
	changes := watcher{from: from, changed: make(chan struct{})}
	defer changes.stop()
	var stuck []*pb.Blockage
	for least := minPause; ; {
		begun, counted := time.Now(), &lockCounter{Source: from}
		table := readTable(ctx, counted, s, func() History {
			h := history()
			h.remembered = stuck
			return h
		})
		stuck = stillNews(table.stuck, stuck)
		rest := min(max(least, restFactor*time.Since(begun), restPerLock*time.Duration(counted.listed.Load())), readLimit)
		if !send(ctx, out, table) {
			return
		}
		if table.LocksError == "" {
			changes.start(ctx)
		} else {
			changes.stop()
		}
		pause(ctx, rest, nil)
		if least = minPause; pause(ctx, refresh-rest, changes.changed) {
			least = busyPause
		}
	}
}

// lockCounter counts the locks in the listings of a Source.
type lockCounter struct {
	Source
	listed atomic.Int64
}

func (c *lockCounter) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	page, err := c.Source.GetLocks(ctx, req)
	if err == nil {
		c.listed.Add(int64(len(page.Locks)))
	}
	return page, err
}

// stillNews adds to the waits of this listing those earlier ones whose end the history may not have yet.
// Without them, a warning would vanish for a moment when its last waiter gives up.
func stillNews(current, earlier []*pb.Blockage) []*pb.Blockage {
	for _, b := range earlier {
		if time.Since(b.Until.AsTime()) < 4*refresh && !slices.ContainsFunc(current, isOf(b.LockId)) {
			current = append(current, b)
		}
	}
	return current
}

func isOf(lock string) func(*pb.Blockage) bool {
	return func(b *pb.Blockage) bool { return b.LockId == lock }
}

// with adds blockages, or replaces older ones. Only the history knows who has given up meanwhile.
func (h History) with(waits []*pb.Blockage) History {
	h.blockages = slices.Clone(h.blockages)
	for _, b := range waits {
		if i := slices.IndexFunc(h.blockages, isOf(b.LockId)); i < 0 {
			h.blockages = slices.Insert(h.blockages, 0, b)
		} else if old := h.blockages[i]; old.Until.AsTime().Before(b.Until.AsTime()) {
			h.blockages[i] = b
			if old.Token == b.Token || old.Until.AsTime().After(b.Since.AsTime()) {
				h.blockages[i] = &pb.Blockage{LockId: b.LockId, Token: b.Token, Since: b.Since, Until: b.Until, GaveUp: old.GaveUp, Callers: old.Callers}
			}
		}
	}
	return h
}

// watcher tells when a lock is granted or freed.
type watcher struct {
	from    Source
	changed chan struct{}

	cancel  context.CancelFunc // nil while it does not run
	running sync.WaitGroup
}

func (w *watcher) start(ctx context.Context) {
	if w.cancel == nil {
		ctx, w.cancel = context.WithCancel(ctx)
		w.running.Go(func() { w.run(ctx) })
	}
}

// run blocks until the next listing is due. That keeps it from reading every change of a busy
// cluster. It does not use client.Watch, which lists all locks, free ones too, and remembers each.
func (w *watcher) run(ctx context.Context) {
	req := client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: "*"}, Limit: 1}
	for res, err := range client.Changes(ctx, w.from, req) { // the next listing shows an error
		if err == nil && (res.Since == 0 || res.TotalMatching > 0) {
			send(ctx, w.changed, struct{}{})
		}
	}
}

func (w *watcher) stop() {
	if w.cancel != nil {
		w.cancel()
		w.cancel = nil
		w.running.Wait()
	}
}

func send[T any](ctx context.Context, out chan<- T, value T) bool {
	select {
	case out <- value:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// pause waits for d, for the end of ctx, or for wake.
func pause(ctx context.Context, d time.Duration, wake <-chan struct{}) (woken bool) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
		return true
	case <-ctx.Done():
	}
	return false
}
