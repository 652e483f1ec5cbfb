package integration_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/testcluster"
)

// shortestTTL is what the members of a lab allow.
const shortestTTL = 50 * time.Millisecond

// desk is a client on a machine of its own, recorded, and told on.
type desk struct {
	client.Client // recorded
	name          string
	lab           *lab
	machine       *testcluster.Client
	remote        bool
	paused        atomic.Bool
}

func (l *lab) newDesk(name string, member int, remote bool) *desk {
	d := &desk{name: name, lab: l, remote: remote}
	if remote {
		cfg := l.c.ClientConfig()
		if (l.seed+uint64(member))%3 == 0 { // the others use the stream
			cfg.Stream = client.StreamOff
		}
		d.machine = l.c.Dial(cfg)
	} else {
		d.machine = l.c.ClientOn(member)
	}
	d.Client = l.record.Client(d.machine, name)
	return d
}

// Clock is the machine's, for leases.
func (d *desk) Clock() clock.Clock { return d.machine.Clock() }

func (d *desk) pause() {
	d.paused.Store(true)
	d.machine.Pause()
}

func (d *desk) resume() {
	d.machine.Resume()
	d.paused.Store(false)
}

func (d *desk) wake() {
	d.machine.Wake()
	d.paused.Store(false)
}

func (d *desk) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	res, err := d.Client.Acquire(ctx, req)
	if err == nil && res.Acquired {
		d.lab.holders.won(res.Lock)
	}
	return res, err
}

func (d *desk) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	info, err := d.Client.GetLockInfo(ctx, req)
	if err == nil {
		d.lab.holders.saw(info.LockID, info.Version)
	}
	return info, err
}

// holders are the leases that believe in their locks.
type holders struct {
	lab *lab

	mu struct {
		sync.Mutex
		all    map[*holder]bool
		tokens map[string]int64 // the last one of each ClientID
		seen   map[string]int64 // the greatest one of each lock
	}
}

func newHolders(l *lab) *holders {
	h := &holders{lab: l}
	h.mu.all, h.mu.tokens, h.mu.seen = map[*holder]bool{}, map[string]int64{}, map[string]int64{}
	return h
}

// holder is one of them.
type holder struct {
	lock  string
	token int64
	desk  *desk
	ctx   context.Context // ends before another is granted the lock
}

// won notes a grant that its owner has heard of.
func (h *holders) won(lock *client.Lock) {
	h.mu.Lock()
	h.mu.tokens[lock.OwnerID] = lock.Version
	h.mu.Unlock()
	h.saw(lock.LockID, lock.Floor)
}

// tokenOf is what a ClientID was granted last.
func (h *holders) tokenOf(clientID string) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.tokens[clientID]
}

// enter notes that somebody works under a lock as long as ctx lasts, until the
// function that it returns is called.
func (h *holders) enter(ctx context.Context, d *desk, lock string, token int64) (leave func()) {
	held := &holder{lock: lock, token: token, desk: d, ctx: ctx}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.all[held] = true
	h.check(held)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.mu.all, held)
	}
}

// saw is told of the floor in each answer: the smallest token that is still valid.
func (h *holders) saw(lock string, token int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if token <= h.mu.seen[lock] {
		return
	}
	h.mu.seen[lock] = token
	for held := range h.mu.all {
		h.check(held)
	}
}

// check holds that who works under a lock was told of its loss before another was
// granted it, unless its machine stands still.
func (h *holders) check(held *holder) {
	if last := h.mu.seen[held.lock]; held.token < last && !held.desk.paused.Load() && held.ctx.Err() == nil {
		h.lab.t.Errorf("%s works under token %d of %s, and token %d was granted", held.desk.name, held.token, held.lock, last)
	}
}

// worker is one caller.
type worker struct {
	lab  *lab
	name string
	desk *desk
	dice *rand.Rand
	call int
	deck []int
}

// workload is one thing that callers do. It reports whether it came to what it is
// for: most are refused or interrupted now and then, none always.
type workload struct {
	kind string
	do   func(w *worker) bool
}

func workloads() []workload {
	return []workload{
		{"wait", (*worker).wait},
		{"wait", (*worker).wait},
		{"try", (*worker).try},
		{"repeat elsewhere", (*worker).repeat},
		{"twice at once", (*worker).twice},
		{"cancelled wait", (*worker).cancelled},
		{"withdrawal", (*worker).withdrawn},
		{"enqueue", (*worker).enqueue},
		{"late release", (*worker).late},
		{"hold", (*worker).hold},
		{"do", (*worker).do},
		{"read", (*worker).read},
		{"semaphore", (*worker).semaphore},
		{"run", (*worker).runs},
		{"do once", (*worker).once},
		{"burst", (*worker).burst},
		{"list", (*worker).list},
		{"status", (*worker).status},
		{"set", (*worker).set},
		{"mutexes", (*worker).mutexes},
		{"mutexes", (*worker).mutexes},
		{"lead", (*worker).lead},
		{"scheduled job", (*worker).job},
		{"watch", (*worker).watch},
		{"changes", (*worker).changes},
	}
}

func workKinds() (kinds []string) {
	for _, w := range workloads() {
		kinds = append(kinds, w.kind)
	}
	return append(kinds, "reuse of a kept grant")
}

func (w *worker) run() {
	all := workloads()
	for w.lab.ctx.Err() == nil {
		if len(w.deck) == 0 {
			w.deck = w.dice.Perm(len(all))
		}
		next := all[w.deck[0]]
		w.deck = w.deck[1:]
		if next.kind != "burst" || w.dice.IntN(3) == 0 { // or there is nothing else
			if next.do(w) {
				w.lab.works.add(next.kind, 1)
			}
		}
		w.pause(40 * time.Millisecond)
	}
}

func (w *worker) pause(most time.Duration) { pause(w.lab.ctx, w.upTo(most)) }

func (w *worker) upTo(most time.Duration) time.Duration {
	return time.Duration(w.dice.Int64N(int64(most)))
}

func (w *worker) lock() string { return w.lab.lock(w.dice.IntN(labLocks)) }

// other is a desk that may be another one.
func (w *worker) other() *desk { return w.lab.desks[w.dice.IntN(len(w.lab.desks))] }

// ttl is short, long, or very long.
func (w *worker) ttl() time.Duration {
	switch w.dice.IntN(8) {
	case 0, 1:
		return shortestTTL + w.upTo(100*time.Millisecond)
	case 2:
		return time.Minute + w.upTo(time.Minute)
	}
	return 200*time.Millisecond + w.upTo(3*time.Second)
}

// request is a call of an identity of its own.
func (w *worker) request(waits bool) *client.AcquireRequest {
	id, request := w.identity()
	req := &client.AcquireRequest{
		LockID: w.lock(), ClientID: id, RequestID: request, TTL: w.ttl(),
		Wait: waits, WaitTimeout: 100*time.Millisecond + w.upTo(4*time.Second), Priority: int32(w.dice.IntN(3)),
	}
	w.drawShare(req)
	return req
}

// limit is a context for one call or a few.
func (w *worker) limit(most time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(w.lab.ctx, 50*time.Millisecond+w.upTo(most))
}

// identity is a fresh ClientID, about which the rules know more, or a fresh RequestID
// of the worker's own.
func (w *worker) identity() (id, request string) {
	w.call++
	if w.dice.IntN(3) == 0 {
		return w.name, fmt.Sprint(w.call)
	}
	return fmt.Sprintf("%s/%d", w.name, w.call), "r"
}

func (w *worker) wait() bool {
	ctx, done := w.limit(6 * time.Second)
	defer done()
	return w.use(ctx, w.desk, w.request(true))
}

func (w *worker) try() bool {
	ctx, done := w.limit(2 * time.Second)
	defer done()
	return w.use(ctx, w.desk, w.request(false))
}

// use takes a lock, keeps it for a while, and gives it back or forgets it. It reports
// whether it was granted.
func (w *worker) use(ctx context.Context, d *desk, req *client.AcquireRequest) bool {
	res, err := d.Acquire(ctx, req)
	if err != nil || !res.Acquired {
		return false
	}
	w.keep(ctx, d, res.Lock)
	return true
}

// keep renews a grant, perhaps, and gives it back, unless it is forgotten.
func (w *worker) keep(ctx context.Context, d *desk, lock *client.Lock) {
	for w.dice.IntN(2) == 0 {
		w.pause(80 * time.Millisecond)
		_, _ = d.Renew(ctx, &client.RenewRequest{LockID: lock.LockID, ClientID: lock.OwnerID, Version: lock.Version, NewTTL: 100*time.Millisecond + w.upTo(2*time.Second)})
	}
	if w.dice.IntN(8) > 0 {
		_, _ = d.Release(ctx, releaseOf(lock))
	}
}

// repeat makes a call with little patience and, while its outcome is unknown, makes
// it again at other members, until one of them says what came of it.
func (w *worker) repeat() bool {
	req := w.request(w.dice.IntN(2) == 0)
	d := w.desk
	for attempt := range 5 {
		ctx, done := context.WithTimeout(w.lab.ctx, 5*time.Millisecond+w.upTo(500*time.Millisecond))
		call := *req
		call.Attempt = int32(attempt + 1)
		res, err := d.Acquire(ctx, &call)
		done()
		if err == nil && res.Acquired {
			limit, done := w.limit(time.Second)
			w.keep(limit, d, res.Lock)
			done()
			return attempt > 0
		}
		if !errors.Is(err, client.ErrOutcomeUnknown) {
			return attempt > 0 && decided(err)
		}
		d = w.other()
	}
	return false
}

// twice makes one call from two machines at the same time, and both are granted.
func (w *worker) twice() bool {
	ctx, done := w.limit(3 * time.Second)
	defer done()
	req, d := w.request(w.dice.IntN(2) == 0), w.other()
	var second sync.WaitGroup
	both := false
	second.Go(func() {
		call := *req
		res, err := d.Acquire(ctx, &call)
		both = err == nil && res.Acquired
	})
	one := w.use(ctx, w.desk, req)
	second.Wait()
	return one && both
}

// cancelled goes away while it waits.
func (w *worker) cancelled() bool {
	ctx, done := context.WithTimeout(w.lab.ctx, w.upTo(200*time.Millisecond))
	defer done()
	return !w.use(ctx, w.desk, w.request(true)) && ctx.Err() != nil
}

// withdrawn is called off, from another machine.
func (w *worker) withdrawn() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	req, d, after := w.request(true), w.other(), w.upTo(200*time.Millisecond)
	var second sync.WaitGroup
	var err error
	second.Go(func() {
		pause(ctx, after)
		_, err = d.CancelWait(ctx, &client.CancelWaitRequest{LockID: req.LockID, ClientID: req.ClientID, RequestID: req.RequestID})
	})
	w.use(ctx, w.desk, req)
	second.Wait()
	if err == nil {
		w.pause(2 * time.Second)
		return w.tooLate(req)
	}
	return false
}

// tooLate makes a call that was called off: for a minute it is never granted. It
// reports whether it was answered.
func (w *worker) tooLate(req *client.AcquireRequest) bool {
	ctx, done := w.limit(time.Second)
	defer done()
	call := *req
	call.Attempt = 2
	res, err := w.other().Acquire(ctx, &call)
	if err == nil && res.Acquired {
		w.lab.t.Errorf("%s of %s was called off, and is granted %s with token %d", req.RequestID, req.ClientID, req.LockID, res.Lock.Version)
	}
	return decided(err)
}

// decided reports whether an error is the lock table's word on the call.
func decided(err error) bool {
	for _, other := range []error{client.ErrOutcomeUnknown, client.ErrUnavailable, client.ErrLeaderUnavailable, client.ErrRateLimit} {
		if errors.Is(err, other) {
			return false
		}
	}
	return true
}

// enqueue waits without a call, has a look, and takes what it was granted, or
// leaves the queue. It has locks of its own: what it wins nobody sees.
func (w *worker) enqueue() bool {
	ctx, done := w.limit(3 * time.Second)
	defer done()
	w.call++
	lock, id := w.lab.lock(labLocks), fmt.Sprintf("%s/%d", w.name, w.call)
	_, err := w.desk.EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: lock, ClientID: id, Timeout: time.Second, Priority: int32(w.dice.IntN(3))})
	if err != nil {
		return false
	}
	w.pause(100 * time.Millisecond)
	if w.dice.IntN(3) == 0 {
		_, _ = w.other().CancelWait(ctx, &client.CancelWaitRequest{LockID: lock, ClientID: id})
	}
	return w.use(ctx, w.desk, &client.AcquireRequest{LockID: lock, ClientID: id, TTL: w.ttl()})
}

// late gives back a grant that is over while it has another: that one stands.
func (w *worker) late() bool {
	ctx, done := w.limit(3 * time.Second)
	defer done()
	req := w.request(true)
	req.TTL = shortestTTL
	res, err := w.desk.Acquire(ctx, req)
	if err != nil || !res.Acquired {
		return false
	}
	old := res.Lock
	w.pause(100 * time.Millisecond)
	again := *req
	again.RequestID, again.TTL = req.RequestID+"/again", time.Second
	if res, err = w.desk.Acquire(ctx, &again); err != nil || !res.Acquired {
		return false
	}
	_, err = w.other().Release(ctx, releaseOf(old))
	w.keep(ctx, w.desk, res.Lock)
	return errors.Is(err, client.ErrVersionMismatch)
}

// stay works under a lock for a while, or as long as it may, and writes to what the
// lock protects when it goes.
func (w *worker) stay(ctx context.Context, lock string, token int64) {
	defer w.lab.holders.enter(ctx, w.desk, lock, token)()
	defer w.write(lock, token)
	most := 300 * time.Millisecond
	if w.dice.IntN(6) == 0 {
		most = 3 * time.Second
	}
	pause(ctx, w.upTo(most))
}

// write goes by a guard: one that comes late is refused.
func (w *worker) write(lock string, token int64) {
	_ = w.lab.record.Write(lock, token, func() error {
		return w.lab.guard.Do(context.Background(), lock, token, func() error { return nil })
	})
}

func (w *worker) leaseTTL() time.Duration { return 300*time.Millisecond + w.upTo(2*time.Second) }

func (w *worker) hold() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	lock := w.lock()
	held, err := client.Hold(ctx, w.desk, lock, client.WithTTL(w.leaseTTL()), client.WithWait(2*time.Second), client.WithPriority(int32(w.dice.IntN(3))))
	if err != nil {
		return false
	}
	w.stay(held.Context(), lock, held.Token())
	return held.Release(ctx) == nil
}

func (w *worker) do() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	lock := w.lock()
	return client.Do(ctx, w.desk, lock, func(ctx context.Context, token int64) error {
		w.stay(ctx, lock, token)
		return nil
	}, client.WithTTL(w.leaseTTL())) == nil
}

func (w *worker) runs() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	w.call++
	lock, id, ttl := w.lock(), fmt.Sprintf("%s/%d", w.name, w.call), w.leaseTTL()
	return client.RunWithLock(ctx, w.desk, lock, id, ttl, ttl/3, func(ctx context.Context) error {
		w.stay(ctx, lock, w.lab.holders.tokenOf(id))
		return nil
	}) == nil
}

func (w *worker) once() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	w.call++
	lock, id := w.lock(), fmt.Sprintf("%s/%d", w.name, w.call)
	return client.DoWithLock(ctx, w.desk, lock, id, w.leaseTTL(), func(ctx context.Context) error {
		w.stay(ctx, lock, w.lab.holders.tokenOf(id))
		return nil
	}) == nil
}

// burst makes dozens of calls at once, of which some are granted.
func (w *worker) burst() bool {
	ctx, done := w.limit(500 * time.Millisecond)
	defer done()
	var calls sync.WaitGroup
	var granted atomic.Bool
	lock := w.lock()
	for range 24 + w.dice.IntN(24) {
		req, d := w.request(w.dice.IntN(2) == 0), w.other()
		req.LockID, req.TTL = lock, shortestTTL
		w.drawShare(req)
		calls.Go(func() {
			if res, err := d.Acquire(ctx, req); err == nil && res.Acquired {
				granted.Store(true)
				_, _ = d.Release(ctx, releaseOf(res.Lock))
			}
		})
	}
	calls.Wait()
	return granted.Load()
}

func (w *worker) list() bool {
	ctx, done := w.limit(time.Second)
	defer done()
	_, err := w.desk.GetLocks(ctx, &client.GetLocksRequest{Limit: 1 + int32(w.dice.IntN(20)), IncludeWaiters: true})
	_, _ = w.desk.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: w.lock(), IncludeWaiters: true})
	return err == nil
}

func (w *worker) status() bool {
	ctx, done := w.limit(time.Second)
	defer done()
	_, status := w.desk.GetStatus(ctx, &client.GetStatusRequest{})
	_, health := w.desk.Health(ctx, &client.HealthRequest{})
	_, advice := w.desk.GetBackoffAdvice(ctx, &client.BackoffAdviceRequest{LockID: w.lock()})
	return status == nil && health == nil && advice == nil
}

// The workloads of the simulation that use And, Lead, Once and Watch.

// These come behind the locks that all workloads use, and the one of enqueue.
const (
	leaderLock = labLocks + 1 + iota
	jobLock
)

// tokenNotes is a desk that notes the token of each lock that it is granted.
type tokenNotes struct {
	*desk
	tokens *sync.Map
}

func (n tokenNotes) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	res, err := n.desk.Acquire(ctx, req)
	if err == nil && res.Acquired {
		n.tokens.Store(req.LockID, res.Lock.Version)
	}
	return res, err
}

// set works under several locks, and writes to their resources with the token of the set.
func (w *worker) set() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	locks, notes := []string{w.lock(), w.lock()}, tokenNotes{w.desk, new(sync.Map)}
	others := []string{locks[1]}
	if w.dice.IntN(2) == 0 { // between a first and a last lock of its own, the set tries those two at once
		others = append(others, "first/"+w.name, "rear/"+w.name)
	}
	err := client.Do(ctx, notes, locks[0], func(ctx context.Context, token int64) error {
		for _, lock := range locks {
			own, _ := notes.tokens.Load(lock)
			defer w.lab.holders.enter(ctx, w.desk, lock, own.(int64))()
			defer w.write(lock, token)
		}
		pause(ctx, w.upTo(200*time.Millisecond))
		return nil
	}, client.And(others...), client.WithTTL(w.leaseTTL()))
	return err == nil && locks[0] != locks[1]
}

// lead leads until it has had one term without a loss.
func (w *worker) lead() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	lock := w.lab.lock(leaderLock)
	return client.Lead(ctx, w.desk, lock, func(ctx context.Context, token int64) error {
		w.stay(ctx, lock, token)
		return nil
	}, client.WithTTL(w.leaseTTL())) == nil
}

// job runs a scheduled job that often fails. Its period is longer than the simulation.
func (w *worker) job() bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	name, jobs := w.lab.lock(jobLock), &w.lab.jobs
	var work context.Context
	ran, err := client.Once(ctx, w.desk, name, time.Hour, func(ctx context.Context, token int64) error {
		work = ctx
		if _, recorded := jobs.recorded.Load(name); recorded && ctx.Err() == nil {
			w.lab.t.Errorf("%s runs the job %s again, after its success was recorded", w.name, name)
		}
		w.stay(ctx, name, token)
		if w.dice.IntN(2) == 0 {
			return fmt.Errorf("the job %s has failed", name)
		}
		if ctx.Err() == nil {
			jobs.succeeded.Store(name, true)
		}
		return nil
	}, client.WithTTL(w.leaseTTL()))
	if err != nil {
		return false
	}
	if _, succeeded := jobs.succeeded.Load(name); !succeeded {
		w.lab.t.Errorf("%s is told that the job %s is done, and it has never succeeded", w.name, name)
	}
	if ran && errors.Is(context.Cause(work), client.ErrNotLockOwner) { // released, not lost
		jobs.recorded.Store(name, true)
	}
	return ran
}

// jobLog has the names of the jobs that have succeeded, and of those whose success was
// recorded before their lock ended.
type jobLog struct{ succeeded, recorded sync.Map }

// watch follows locks for a while. None may go back to an older state.
func (w *worker) watch() bool {
	ctx, done := w.limit(time.Second)
	defer done()
	pattern := []string{w.lock(), "lock0-*", "*"}[w.dice.IntN(3)]
	last, changed := map[string]*client.LockInfo{}, false
	for lock, err := range client.Watch(ctx, w.desk, pattern) {
		if err != nil {
			continue
		}
		if old := last[lock.LockID]; old != nil {
			changed = true
			if lock.Version < old.Version || lock.Version == old.Version && old.OwnerID == "" && lock.OwnerID != "" {
				w.lab.t.Errorf("%s watches %q, and is told %+v after %+v", w.name, pattern, lock, old)
			}
		}
		last[lock.LockID] = lock
	}
	return changed
}

// changes lists all locks twice, at any members, and then asks for the changes since the
// first list. Each lock that differs between the lists must be among them.
func (w *worker) changes() bool {
	ctx, done := w.limit(2 * time.Second)
	defer done()
	filter := &client.LockFilter{LockIDPattern: "lock*"}
	first, err := w.other().GetLocks(ctx, &client.GetLocksRequest{Filter: filter})
	if err != nil {
		return false
	}
	w.pause(300 * time.Millisecond)
	second, err := w.other().GetLocks(ctx, &client.GetLocksRequest{Filter: filter})
	if err != nil {
		return false
	}
	changes, err := w.other().GetLocks(ctx, &client.GetLocksRequest{Filter: filter, After: first.Revision, Wait: 100 * time.Millisecond})
	if err != nil {
		return false
	}
	if second.Revision < first.Revision || changes.Revision < second.Revision {
		w.lab.t.Errorf("%s is told the revisions %d, %d, %d", w.name, first.Revision, second.Revision, changes.Revision)
	}
	if changes.Since == 0 {
		return false
	}
	before, told := grantsIn(first), grantsIn(changes)
	for id, grant := range grantsIn(second) {
		if _, ok := told[id]; grant != before[id] && (!ok || first.Revision == second.Revision) {
			w.lab.t.Errorf("%s was %q at revision %d and %q at %d; the changes until %d are %v",
				id, before[id], first.Revision, grant, second.Revision, changes.Revision, told)
		}
	}
	return len(told) > 0
}

func grantsIn(list *client.GetLocksResult) map[string]string {
	grants := map[string]string{}
	for _, lock := range list.Locks {
		grants[lock.LockID] = fmt.Sprint(lock.Version, " ", lock.OwnerID)
	}
	return grants
}

// The first lock of a lab is taken by readers, holders of permits and writers. The
// others are only held alone, so that the history checks them by the plain rules.

func (w *worker) sharedLock() string { return w.lab.lock(0) }

// drawShare makes most requests for the shared lock ask for a share.
func (w *worker) drawShare(req *client.AcquireRequest) {
	req.Weight, req.Limit = 0, 0
	if !strings.HasPrefix(req.LockID, "lock0-") {
		return
	}
	switch w.dice.IntN(6) {
	case 0:
	case 1, 2:
		req.Weight, req.Limit = 1, client.Unlimited
	default:
		req.Weight, req.Limit = 1+w.dice.Int32N(2), 3+w.dice.Int32N(2)
	}
}

// read lets three readers work under the shared lock.
func (w *worker) read() bool { return w.together(3, client.Shared()) }

// semaphore lets four holders work under two permits.
func (w *worker) semaphore() bool { return w.together(4, client.Permits(1, 2)) }

// together takes n shares at once, each at some desk. It reports whether one of them was
// held beside an older one.
func (w *worker) together(n int, share client.HoldOption) bool {
	ctx, done := w.limit(4 * time.Second)
	defer done()
	lock, beside := w.sharedLock(), make(chan bool, n)
	var calls sync.WaitGroup
	for range n {
		d, ttl, stay := w.other(), w.leaseTTL(), w.upTo(300*time.Millisecond)
		calls.Go(func() {
			held, err := client.Hold(ctx, d, lock, share, client.WithTTL(ttl))
			if err != nil {
				return
			}
			if held.Lock().Floor < held.Token() {
				beside <- true
			}
			w.lab.stayShared(held, d, stay)
			_ = held.Release(ctx) // the history has the result
		})
	}
	calls.Wait()
	return len(beside) > 0
}

// stayShared works under a share for a while, then writes to what the lock protects.
func (l *lab) stayShared(held *client.Held, d *desk, stay time.Duration) {
	grant := held.Lock()
	defer l.holders.enter(held.Context(), d, grant.LockID, grant.Version)()
	pause(held.Context(), stay)
	_ = l.record.WriteShared(grant.LockID, grant.Version, grant.Floor, func() error { // the history has the result
		return l.guard.Admit(grant.LockID, grant.Version, grant.Floor)
	})
}
